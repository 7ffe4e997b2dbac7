package files

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

func TestTheOwnerOfACopy(t *testing.T) {
	recorded, replaced := Owner{1, 1}, Owner{2, 2}
	user, folder := Owner{3, 3}, Owner{4, 4}
	for name, c := range map[string]struct{ got, want Owner }{
		"from a backup":       {ownerOf(&recorded, &replaced, user, folder), recorded},
		"in place of a file":  {ownerOf(nil, &replaced, user, folder), replaced},
		"new":                 {ownerOf(nil, nil, user, folder), user},
		"new, starts as root": {ownerOf(nil, nil, Owner{}, folder), folder},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}

func TestWhereThePathOfAnInstanceIs(t *testing.T) {
	devices := map[string]map[string]string{
		"root":  {"type": "disk", "pool": "p", "path": "/"},
		"data":  {"type": "disk", "pool": "p", "source": "v", "path": "/data/"},
		"file":  {"type": "disk", "pool": "p", "source": "w/a/key", "path": launcher.NestedPath("/data/key"), "readonly": "true"},
		"media": {"type": "disk", "source": "/srv/media", "path": "/media"},
		"tmp":   {"type": "disk", "source": "tmpfs:", "path": "/tmp"},
		"stick": {"type": "unix-char", "path": "/dev/zigbee"},
	}
	for name, want := range map[string]location{
		"/":           {path: "/"},
		"/database":   {path: "/database"},
		"/data":       {inVolume, "p", "v", "/", "/data", false},
		"/data/a/b":   {inVolume, "p", "v", "/a/b", "/data", false},
		"/data/key":   {inVolume, "p", "w", "/a/key", "/data/key", true},
		"/media/a":    {storage: onServer, path: "/srv/media/a", mountPoint: "/media"},
		"/tmp/a":      {storage: onlyWhileRunning, path: "/a", mountPoint: "/tmp"},
		"/data/nas/a": {storage: onlyWhileRunning, path: "/a", mountPoint: "/data/nas"},
		"/dev/zigbee": {storage: onlyWhileRunning, path: "/zigbee", mountPoint: "/dev"},
	} {
		if got := mountsOf(devices, []string{"/data/nas"}).locate(name); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}
