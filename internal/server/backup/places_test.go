package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// disk returns a disk device at /x. Each word sets a key, such as "source=/srv".
func disk(words string) map[string]string {
	device := map[string]string{"type": "disk", "path": "/x"}
	for word := range strings.FieldsSeq(words) {
		key, value, _ := strings.Cut(word, "=")
		device[key] = value
	}
	return device
}

func TestWhichDevicesNeedADecision(t *testing.T) {
	folder := func(name string) []Place { return []Place{{FolderPlace, name}} }
	wholeDisk := []Place{{DiskPlace, "d"}}
	for words, want := range map[string][]Place{
		"source=/srv/photos/":                     folder("/srv/photos"),
		"source=/srv/acme.json":                   folder("/srv/acme.json"),
		"source=/etc/letsencrypt":                 folder("/etc/letsencrypt"),
		"source=/run/media/me/usb":                folder("/run/media/me/usb"),
		"source=/devices":                         folder("/devices"),
		"source=/dev/sdb1":                        wholeDisk,
		"pool=p source=other":                     wholeDisk,
		"source=/srv/photos readonly=true":        nil,
		"source=/etc/localtime":                   nil,
		"source=/run/dbus":                        nil,
		"source=/dev/dri":                         nil,
		"source=/srv/app.sock":                    nil,
		"source=/":                                folder("/"),
		"source=/etc":                             folder("/etc"),
		"source=/var/log":                         nil,
		"source=tmpfs:":                           nil,
		"pool=p path=/":                           nil,
		"type=unix-char source=/dev/ttyUSB0":      nil,
		"source=/srv/a/b " + app.KeyPartOf + "=a": nil,
	} {
		if got := WritablePlaces(map[string]map[string]string{"d": disk(words)}, nil); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: got %v, want %v", words, got, want)
		}
	}

	if got := WritablePlaces(map[string]map[string]string{app.LogDevice: disk("pool=p source=shop.log")}, nil); got != nil {
		t.Errorf("the log needs a decision: %v", got)
	}
}

func TestOnlyWritableSharesAndExistingVolumesNeedADecision(t *testing.T) {
	shares := WritablePlaces(nil, []launcher.Share{{Path: "/a"}, {Path: "/b", ReadOnly: true}})
	volumes := ExistingVolumes([]renderer.Volume{{Name: "own"}, {Name: "old", Existing: "v"}, {Name: "read", Existing: "w", ReadOnly: true}})
	if len(shares) != 1 || shares[0].Kind != SharePlace || fmt.Sprint(volumes) != fmt.Sprint([]Place{{DiskPlace, "old"}}) {
		t.Errorf("got %v and %v", shares, volumes)
	}
}

func TestWhatDecidesAboutAPlace(t *testing.T) {
	for _, c := range []struct {
		place, folders, exclude string
		isDecided               bool
	}{
		{"/srv/a", "", "", false},
		{"/srv/a", "/srv/a", "", true},
		{"/srv/a", "/srv", "", true},
		{"/srv/a", "/srv/a/b", "", false},
		{"/srv/ab", "/srv/a", "/srv/a", false},
		{"/srv/a", "", "/srv/a", true},
		{"/srv/a", "", "/srv", true},
		{"/srv/a", "", "/", false},
		{"/", "", "/", true},
		{"/srv/a", "", "/srv/a/**", true},
		{"/srv/a", "", "/srv/a/cache", false},
		{"nas:/photos", "nas:/photos", "", true},
		{"nas:/photos", "", "nas:/photos", true},
		{"old", "", "old", true},
		{"old", "", "old/cache", false},
	} {
		scope := app.Scope{Folders: strings.Fields(c.folders), Exclude: strings.Fields(c.exclude)}
		if got := Undecided(scope, []Place{{Name: c.place}, {Name: c.place}}); len(got) > 1 || (len(got) == 0) != c.isDecided {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
