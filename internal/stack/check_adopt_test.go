package stack

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

func TestWhichUsesOfAnAdoptedFolderGetStaleData(t *testing.T) {
	t.Parallel()
	const long = "/srv/application-data/photo-library/database"
	adopted := func(owner, folder string) (v volume.Stored) {
		v.Name = owner + "-" + compose.VolumeKey(folder)
		v.Config = map[string]string{app.KeyStack: owner, app.KeyAdopted: folder}
		return v
	}
	tagged := func(v volume.Stored, key, value string) volume.Stored {
		v.Config[key] = value
		return v
	}
	copied := adopted("other", "/srv/x")
	copied.Name = "old-" + copied.Name

	var p deployed
	p.services = Services{"shop-web": {summary: summary{Volumes: []string{"shop-srv-mounted"}}}}
	for _, c := range []struct {
		what    string
		have    volume.Stored
		path    string
		adopts  bool
		isRead  bool
		isStale bool
	}{
		{what: "the stack gets its volume", have: adopted("shop", "/srv/x"), path: "/srv/x", adopts: true, isRead: true},
		{what: "it mounts the folder", have: adopted("shop", "/srv/x"), path: "/srv/x", isRead: true, isStale: true},
		{what: "it mounts a part", have: adopted("other", "/srv/x"), path: "/srv/x/sub", isRead: true, isStale: true},
		{what: "it mounts the parent", have: adopted("other", "/srv/x"), path: "/srv"},
		{what: "it copies a part", have: adopted("shop", "/srv/x"), path: "/srv/x/sub", adopts: true, isRead: true, isStale: true},
		{what: "it copies the folder of another stack", have: adopted("other", "/srv/x"), path: "/srv/x", adopts: true, isRead: true, isStale: true},
		{what: "it copies the parent", have: adopted("other", "/srv/x"), path: "/srv", adopts: true, isRead: true, isStale: true},
		{what: "both keys are shortened", have: adopted("other", long), path: "/srv/application-data/photo-library", adopts: true, isRead: true, isStale: true},
		{what: "the parent has no ASCII letters", have: adopted("shop", "/данные/db"), path: "/данные", adopts: true, isRead: true, isStale: true},
		{what: "neither path has any", have: adopted("other", "/данные/фото"), path: "/данные", adopts: true, isRead: true, isStale: true},
		{what: "it copies a folder with a like name", have: adopted("other", "/srv/x-ray"), path: "/srv/x", adopts: true, isRead: true},
		{what: "it copies another folder", have: adopted("other", "/srv/x"), path: "/srv/y", adopts: true},
		{what: "a copy of the volume", have: copied, path: "/srv/x", isRead: true},
		{what: "the volume is written back", have: tagged(adopted("shop", "/srv/x"), app.KeyAdopted, ""), path: "/srv/x", isRead: true},
		{what: "the adoption has failed", have: tagged(adopted("shop", "/srv/x"), app.KeyImporting, "true"), path: "/srv/x", isRead: true},
		{what: "it was killed after its commit", have: tagged(adopted("shop", "/srv/mounted"), app.KeyImporting, "true"), path: "/srv/mounted",
			isRead: true, isStale: true},
	} {
		use := app.FolderUse{Owner: "shop", Path: c.path, Adopted: c.adopts}
		if isRead, isStale := mayHaveAdopted(c.have.Name, use), p.isStale(use, c.have); isRead != c.isRead || isStale != c.isStale {
			t.Errorf("%s: the volume is read: %t; the folder is stale: %t", c.what, isRead, isStale)
		}
	}
}

func TestWhoMayUseAFolderThatAStackAdopts(t *testing.T) {
	t.Parallel()
	adopts := func(path string) app.FolderUse { return app.FolderUse{Path: path, Adopted: true} }
	mounts := func(path string) app.FolderUse { return app.FolderUse{Path: path} }
	const refused = "is a volume of stack"
	for _, c := range []struct {
		a, b           app.FolderUse
		refuses, warns string
	}{
		{adopts("/srv/x"), mounts("/srv/x"), refused, ""},
		{adopts("/srv/x"), mounts("/srv/x/sub"), refused, ""},
		{adopts("/srv/x"), adopts("/srv"), refused, ""},
		{adopts("/srv/x"), mounts("/srv"), "", compose.StaleFolder},
		{adopts("/srv/x"), mounts("/"), "", ""},
		{adopts("/srv/x"), adopts("/srv/y"), "", ""},
		{mounts("/srv/x"), mounts("/srv/x"), "", ""},
	} {
		for _, uses := range [][]app.FolderUse{{c.a, c.b}, {c.b, c.a}} {
			if warnings, err := CheckFolders(uses[:1], uses[1:]); !says(err, c.refuses) || titlesOf(warnings) != c.warns {
				t.Errorf("%+v: it warns %q, and refuses with %v", uses, warnings, err)
			}
		}
	}
}
