package mount

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// withVolume is the start of the mount table of a container with a volume at /srv/my data.
const withVolume = `812 640 0:61 /containers/web/rootfs / rw,relatime shared:400 master:1 - btrfs /dev/loop0 rw,subvolid=260
813 812 0:70 / /dev rw,relatime - tmpfs none rw,size=492k,mode=755
820 812 0:61 /custom/default_data /srv/my\040data rw,relatime master:1 - btrfs /dev/loop0 rw,subvolid=261
`

func TestMountsThatHideAVolume(t *testing.T) {
	for name, tc := range map[string]struct{ later, want string }{
		"none":                      {"", ""},
		"tmpfs above":               {`830 812 0:80 / /srv rw - tmpfs none rw`, "a tmpfs at /srv hides"},
		"tmpfs on the same path":    {`830 820 0:80 / /srv/my\040data rw - tmpfs tmpfs rw`, "a tmpfs at /srv/my data hides"},
		"tmpfs inside":              {`830 820 0:80 / /srv/my\040data/db rw - tmpfs none rw`, "covers /srv/my data/db"},
		"other file system above":   {`830 812 0:80 / /srv rw - overlay overlay rw`, "type overlay at /srv"},
		"tmpfs with a similar name": {`830 812 0:80 / /srv/my rw - tmpfs none rw`, ""},
		"tmpfs of the software":     {`830 820 0:80 / /srv/my\040data/shm rw - tmpfs shm rw`, ""},
		"tmpfs of a device":         {`830 820 0:80 / /srv/my\040data/cache rw - tmpfs none rw`, ""},
		"bound on itself":           {`830 820 0:61 /custom/default_data /srv/my\040data rw - btrfs /dev/loop0 rw`, ""},
		"mounted again on a tmpfs": {
			"830 812 0:80 / /srv rw - tmpfs none rw\n" + `831 830 0:61 /custom/default_data /srv/my\040data rw - btrfs /dev/loop0 rw`, "",
		},
	} {
		mounts, err := parseTable(withVolume + tc.later)
		if err != nil {
			t.Fatal(err)
		}
		i := &inventory.Instance{
			Config:  map[string]string{"image.type": "oci"},
			Devices: map[string]map[string]string{"cache": {"type": "disk", "source": "tmpfs:", "path": "/srv/my data/cache/"}},
		}
		got := mounts.checkDisk(disk{name: "data", path: "/srv/my data", isVolume: true}, i)
		if (tc.want == "" && len(got) > 0) || (tc.want != "" && (len(got) != 1 || !strings.Contains(got[0].Problem, tc.want))) {
			t.Errorf("%s: got %v, want %q", name, got, tc.want)
		}
	}
}

func TestVolumeThatIsNotMounted(t *testing.T) {
	mounts, _ := parseTable(withVolume)
	got := mounts.checkDisk(disk{name: "logs", path: "/logs", isVolume: true}, &inventory.Instance{})
	if len(got) != 1 || got[0].Problem != `volume "logs" at /logs is not mounted` {
		t.Errorf("got %v", got)
	}
}

func TestTableWithoutRootIsInvalid(t *testing.T) {
	for _, text := range []string{"", "nonsense", "813 812 0:70 / /dev rw - tmpfs none rw"} {
		if _, err := parseTable(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestHiddenSocketsOfTheHostAreNoData(t *testing.T) {
	mounts, _ := parseTable(withVolume + "821 812 0:2 /dbus /run/dbus ro - ext4 /dev/a rw\n830 812 0:80 / /run rw - tmpfs none rw")
	got := mounts.checkDisk(disk{name: "dbus", path: "/run/dbus"}, &inventory.Instance{Config: map[string]string{"image.type": "oci"}})
	if len(got) != 1 || got[0].InMemory || got[0].Advice != "Choose a path outside /run" {
		t.Errorf("got %+v", got)
	}
}

func TestOverlayHidesNoFile(t *testing.T) {
	spec := renderer.Spec{
		Devices: map[string]map[string]string{"etc": {"type": "disk", "source": "tmpfs-overlay:", "path": "/etc/app"}},
		Files:   []renderer.File{{Path: "/etc/app/app.conf"}},
	}
	if got := Predict(spec, nil, true); len(got) > 0 {
		t.Errorf("got %v", got)
	}
}
