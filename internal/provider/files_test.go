package provider_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func fileWith(path string, fields Values) Values { return Values{"files": Values{path: fields}} }

func TestBinaryFilesArriveUnchanged(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	config := Counted(2, fileWith("/logo", Values{"content_base64": "AP/+\nDQo="}),
		Values{"overrides": Values{"1": fileWith("/logo", Values{"content_base64": "gIE="})}})
	r.MustApply(config)
	w.Machine().MustApply(Nas(fileWith("/logo", Values{"content_base64": ""})))
	for instance, want := range map[string]string{"web-0-g0": "\x00\xff\xfe\r\n", "web-1-g0": "\x80\x81", "nas": ""} {
		if got, _, err := w.Incus.Client(t).GetInstanceFile(t.Context(), instance, "/logo"); err != nil || string(got) != want {
			t.Errorf("%s has %q, want %q (%v)", instance, got, want, err)
		}
	}
	r.MustBeSettled(config)
	imported := w.App()
	w.MustNot("import", imported.ImportBy("web", nil))
	imported.MustBeSettled(config)
}

func TestEncodingAFileReplacesNoInstance(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	r.MustApply(Counted(1, fileWith("/motd", Values{"content": "hi"})))
	r.MustApply(Counted(1, fileWith("/motd", Values{"content_base64": "aGk="})))
	w.Has("web-g0")
}

func TestFileNeedsExactlyOneValidContent(t *testing.T) {
	t.Parallel()
	r := NewWorldUnconfigured(t).App()
	for _, c := range []struct {
		fields Values
		want   string // empty if the file is valid
	}{
		{Values{"mode": "0600"}, "exactly one"},
		{Values{"content": "", "content_base64": ""}, "exactly one"},
		{Values{"content_base64": "not base64"}, "filebase64()"},
		{Values{"content_base64": Later{}}, ""},
		{Values{"content": "x", "content_base64": Later{}}, ""},
	} {
		file := fileWith("/a", c.fields)
		for _, config := range []Values{Counted(1, file), Counted(1, Values{"overrides": Values{"0": file}})} {
			if c.want == "" {
				r.MustNot("validate", r.Validate(config))
			} else {
				Says(t, r.Validate(config), "Invalid file content", "/a", c.want)
			}
		}
	}
}

func TestFileInAVolumeIsRefusedIfItCannotWork(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	shared := Values{"volumes": Values{"data": Values{"path": "/data", "shared": true, "share_safe": "locks"}}}
	Says(t, w.App().Validate(Keeper(fileAt("/data/a"), shared)), "File below a volume", "/data/a", "shared")
	Says(t, w.App().Validate(Keeper(fileAt("/data"))), "File below a volume", "mounted at this path")
	Says(t, w.App().Validate(Keeper(fileAt("/data/a"), Values{"type": "postgres"})), "File below a volume", "type postgres")
	Says(t, w.App().Plan(Keeper(fileAt("/data/a"))).Diagnostics, "Change refused", "/data/a", "Incus 6.13", "path outside the volume")

	w = NewWorld(t, incustest.WithExtensions("custom_volume_sftp"))
	disk := func(path string) Values {
		return Values{"devices": Values{"host": Values{"type": "disk", "source": "/srv/x", "path": path, "readonly": "true"}}}
	}
	Says(t, w.App().Plan(Keeper(fileAt("/data/host/a"), disk("/data/host"))).Diagnostics, "Change refused", `"host" at /data/host would hide`)
	w.MustNot("plan", w.App().Plan(Keeper(fileAt("/data/hosts"), disk("/data/host"))).Diagnostics)
}

func TestFileInAVolumeIsWrittenAfterTheSnapshot(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithExtensions("custom_volume_sftp"))
	r, config := w.App(), Counted(1, storing("/data"))
	r.MustApply(config)
	writes := func(r incustest.Request) bool { return strings.HasSuffix(r.Path, "/web-0-data/sftp") }
	c := r.Plan(Counted(1, storing("/data"), fileAt("/data/a")))
	w.Incus.FailNth(1, writes, http.StatusForbidden, "not authorized")
	before := len(w.Incus.Requests())
	Says(t, r.CarryOut(c), "Rolled back", "could not write to volume web-0-data")
	requests := w.Incus.Requests()[before:]
	snapshot := slices.IndexFunc(requests, incustest.To("POST", "/1.0/storage-pools/*/volumes/custom/*/snapshots"))
	if write := slices.IndexFunc(requests, writes); snapshot < 0 || write < snapshot {
		t.Errorf("the snapshot is request %d, and the write is request %d", snapshot, write)
	}
	r.MustBeSettled(config)
}
