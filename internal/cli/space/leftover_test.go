package space

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

func TestWhatIsLeftOver(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*serverState)
		want   string
	}{
		"all is destroyed":       {func(*serverState) {}, "volume image history lock"},
		"a node is offline":      {func(f *serverState) { f.hasOfflineNode = true }, ""},
		"another stack runs":     {func(f *serverState) { f.hasInstances["wiki"] = true }, "volume image history"},
		"another stack is new":   {func(f *serverState) { f.profiles[0].Held = true }, "volume image history"},
		"an apply is unfinished": {func(f *serverState) { f.isLocked["shop"] = true }, "lock"},
		"its stack runs":         {func(f *serverState) { f.hasInstances["shop"] = true }, ""},
		"a volume of the user":   {func(f *serverState) { f.volumes[0].Config = nil }, "history lock"},
		"a mounted volume":       {func(f *serverState) { f.volumes[0].UsedBy = []string{"an instance"} }, "history lock"},
		"an image in use":        {func(f *serverState) { f.imageUsers["a"]++ }, "volume history lock"},
		"an alias of the user":   {func(f *serverState) { f.images[0].Aliases[0].Name = "mine" }, "volume history lock"},
		"a home-made image":      {func(f *serverState) { f.images[0].UpdateSource = nil }, "volume history lock"},
		"offline, and no restore point": {func(f *serverState) {
			f.hasOfflineNode = true
			f.imageUsers = nil
		}, ""},
	} {
		v := volume{restorePoints: []string{"shop-g0"}, pointImages: []string{"a", "b"}}
		v.Config = map[string]string{app.KeyStack: "shop"}
		kept := []incus.ImageAliasName{{Name: "homelabops-stack-shop-1", Description: "{}"}}
		f := serverState{
			volumes: []volume{v}, images: []incus.Image{{Fingerprint: "a", Aliases: kept, UpdateSource: &incus.ImageUpdateSource{}}},
			profiles: []lease.Stored{{}}, hasInstances: map[string]bool{}, isLocked: map[string]bool{}, imageUsers: map[string]int{"a": 1},
		}
		c.change(&f)

		for kind, isLeft := range map[string]bool{
			"volume": f.isLeftoverVolume(f.volumes[0]), "image": f.isLeftoverImage(f.images[0]),
			"history": f.isLeftoverProfile("shop"), "lock": f.isLeftoverProfile(""),
		} {
			if isLeft != strings.Contains(c.want, kind) {
				t.Errorf("%s: the %s is left over: %t", name, kind, isLeft)
			}
		}
	}
}

func TestASpareBelongsToTheOwnerOfItsOriginal(t *testing.T) {
	f := serverState{volumes: []volume{
		{StorageVolume: incus.StorageVolume{Name: "renamed", Config: map[string]string{app.KeyApp: "wiki"}}},
		{StorageVolume: incus.StorageVolume{Name: "of the user"}},
	}}
	for original, want := range map[string]string{"renamed": "wiki", "of the user": "", "deleted": "shop", "": ""} {
		if got := f.ownerOf(volume{originalName: original, pointOwner: "shop"}); got != want {
			t.Errorf("%q: got %q, want %q", original, got, want)
		}
	}
}
