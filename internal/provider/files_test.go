package provider_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func fileWith(path string, fields values) values { return values{"files": values{path: fields}} }

func TestBinaryFilesArriveUnchanged(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	config := counted(2, fileWith("/logo", values{"content_base64": "AP/+\nDQo="}),
		values{"overrides": values{"1": fileWith("/logo", values{"content_base64": "gIE="})}})
	r.mustApply(config)
	w.machine().mustApply(nas(fileWith("/logo", values{"content_base64": ""})))
	for instance, want := range map[string]string{"web-0-g0": "\x00\xff\xfe\r\n", "web-1-g0": "\x80\x81", "nas": ""} {
		if got, _, err := w.incus.Client(t).GetInstanceFile(t.Context(), instance, "/logo"); err != nil || string(got) != want {
			t.Errorf("%s has %q, want %q (%v)", instance, got, want, err)
		}
	}
	r.mustBeSettled(config)
	imported := w.app()
	w.mustNot("import", imported.importBy("web", nil))
	imported.mustBeSettled(config)
}

func TestEncodingAFileReplacesNoInstance(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	r.mustApply(counted(1, fileWith("/motd", values{"content": "hi"})))
	r.mustApply(counted(1, fileWith("/motd", values{"content_base64": "aGk="})))
	w.has("web-g0")
}

func TestFileNeedsExactlyOneValidContent(t *testing.T) {
	t.Parallel()
	r := newWorldUnconfigured(t).app()
	for _, c := range []struct {
		fields values
		want   string // empty if the file is valid
	}{
		{values{"mode": "0600"}, "exactly one"},
		{values{"content": "", "content_base64": ""}, "exactly one"},
		{values{"content_base64": "not base64"}, "filebase64()"},
		{values{"content_base64": later{}}, ""},
		{values{"content": "x", "content_base64": later{}}, ""},
	} {
		file := fileWith("/a", c.fields)
		for _, config := range []values{counted(1, file), counted(1, values{"overrides": values{"0": file}})} {
			if c.want == "" {
				r.mustNot("validate", r.validate(config))
			} else {
				says(t, r.validate(config), "Invalid file content", "/a", c.want)
			}
		}
	}
}

func TestFileInAVolumeIsRefusedIfItCannotWork(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	shared := values{"volumes": values{"data": values{"path": "/data", "shared": true, "share_safe": "locks"}}}
	says(t, w.app().validate(keeper(fileAt("/data/a"), shared)), "File below a volume", "/data/a", "shared")
	says(t, w.app().validate(keeper(fileAt("/data"))), "File below a volume", "mounted at this path")
	says(t, w.app().validate(keeper(fileAt("/data/a"), values{"type": "postgres"})), "File below a volume", "type postgres")
	says(t, w.app().plan(keeper(fileAt("/data/a"))).diagnostics, "Change refused", "/data/a", "Incus 6.13", "path outside the volume")

	w = newWorld(t, incustest.WithExtensions("custom_volume_sftp"))
	disk := func(path string) values {
		return values{"devices": values{"host": values{"type": "disk", "source": "/srv/x", "path": path, "readonly": "true"}}}
	}
	says(t, w.app().plan(keeper(fileAt("/data/host/a"), disk("/data/host"))).diagnostics, "Change refused", `"host" at /data/host would hide`)
	w.mustNot("plan", w.app().plan(keeper(fileAt("/data/hosts"), disk("/data/host"))).diagnostics)
}

func TestFileInAVolumeIsWrittenAfterTheSnapshot(t *testing.T) {
	t.Parallel()
	w := newWorld(t, incustest.WithExtensions("custom_volume_sftp"))
	r, config := w.app(), counted(1, storing("/data"))
	r.mustApply(config)
	writes := func(r incustest.Request) bool { return strings.HasSuffix(r.Path, "/web-0-data/sftp") }
	c := r.plan(counted(1, storing("/data"), fileAt("/data/a")))
	w.incus.FailNth(1, writes, http.StatusForbidden, "not authorized")
	before := len(w.incus.Requests())
	says(t, r.carryOut(c), "Rolled back", "could not write to volume web-0-data")
	requests := w.incus.Requests()[before:]
	snapshot := slices.IndexFunc(requests, incustest.To("POST", "/1.0/storage-pools/*/volumes/custom/*/snapshots"))
	if write := slices.IndexFunc(requests, writes); snapshot < 0 || write < snapshot {
		t.Errorf("the snapshot is request %d, and the write is request %d", snapshot, write)
	}
	r.mustBeSettled(config)
}
