package provider_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

func TestRecoveryGivesAFolderEachMissingFile(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		first, _ := onNewServer().startWithPhotos()
		h := onNewServer().withPhotos()
		o := h.runningOffsite(first.repository)
		o.agents.Append(photoFolder+"/marker", "of another stack")
		o.agents.Append(photoFolder+"/b", "2")
		warns(t, h.apply(backedUp(h.config, photoScope("restore", "latest")...)), "Folder was restored")
		o.hasInFolder(map[string]string{"/a": "1", "/b": "2", "/2024/c": "3", "/marker": "of another stack"})
		if got := o.repository.Downloads(); got != 2 {
			t.Errorf("%d files were downloaded, want 2", got)
		}

		// The volumes survive the disk of the folder.
		h.mustNot("destroy", h.destroy())
		o.agents.Erase(photoFolder)
		o.agents.Append(photoFolder+"/marker", "again")
		mentions(t, h.apply(backedUp(h.config, photoScope()...)), "folder /srv/photos lacks most of its data")
		h.mustApply(backedUp(h.config, photoScope("restore", "latest")...))
		o.hasInFolder(map[string]string{"/a": "1", "/b": "2", "/2024/c": "3", "/marker": "again"})
	})
}

func TestReplacementBringsBackNoDeletedFile(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		o, saved := h.startWithPhotos()
		o.agents.Erase(photoFolder + "/2024")
		o.agents.Erase(photoFolder + "/thumbs")
		h.mustNot("destroy", h.destroy())
		warns(t, h.apply(backedUp(h.config, photoScope("restore", "latest")...)), "Folder was not restored", "without 1 of the 3 files", saved.ID)
		o.hasInFolder(map[string]string{"/a": "1", "/b": "2"})

		h.mustNot("destroy", h.destroy())
		h.mustApply(backedUp(h.config, photoScope("restore", saved.ID)...))
		o.hasInFolder(threePhotos)
	})
}

func TestBackupThatHasLostMostOfItsDataIsReportedAndNotLatest(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		o, _ := h.startWithPhotos()
		o.mustApply(with(with(o.config, "keep", values{"daily": 1}), "ping_url", "https://ping.example.net/home"))
		o.agents.Append(photoFolder+"/2024/film", strings.Repeat("x", 10000))
		full := h.backsUp(o, "rows")
		o.agents.Erase(photoFolder + "/2024")
		for range 4 {
			o.must(o.night())
			warns(t, h.refresh(), "Backup has lost most of its data", full.ID, "-accept-loss")
			if pings := o.agents.Pings(); !strings.HasSuffix(pings[len(pings)-1], "/fail") {
				t.Errorf("the pings are %q", pings)
			}
		}

		next := onNewServer().withPhotos()
		there := next.runningOffsite(o.repository)
		says(t, next.apply(backedUp(next.config, photoScope("restore", "latest")...)), "Change refused", "has lost most of its data", dated(full))
		next.mustApply(backedUp(next.config, photoScope("restore", full.ID)...))
		if there.agents.Folder(photoFolder)["/2024/film"] == "" {
			t.Error("the film is not back")
		}

		h.passUntil(12, 0)
		o.must(o.backUpNow("-accept-loss"))
		o.must(o.night())
		hasTitles(t, h.refresh())
		if pings := o.agents.Pings(); strings.HasSuffix(pings[len(pings)-1], "/fail") {
			t.Errorf("the pings are %q", pings)
		}
	})
}

func TestAttributeThatCantBeSetIsNamed(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		const title, named = "Restored without some metadata", "/2024/c: the attribute security.NTACL"
		home := onNewServer()
		first, _ := home.startWithPhotos("drill_every", "30d")
		first.repository.AddNTACL("c")
		home.mustNot("refresh", home.refresh())
		drilled := home.apply(backedUp(home.config, photoScope("drill_every", "30d")...))
		warns(t, drilled, "Drill passed")
		warns(t, drilled, title, named)

		h := onNewServer().withPhotos()
		o := h.runningOffsite(first.repository)
		warns(t, h.apply(backedUp(h.config, photoScope("restore", "latest")...)), title, named)
		o.hasInFolder(threePhotos)
	})
}

func TestAttributeInAVolumeIsNamedBesideDamage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, o := shopWithUploads(t)
		o.repository.AddNTACL("a")
		o.repository.Damage("b")
		s := newShop(t)
		s.runningOffsite(o.repository)
		mentions(t, s.apply(backedUp(s.config, "restore", "latest")), "is damaged in the repository")
		said := s.apply(backedUp(s.config, "restore", "latest", "accept_damage", o.repository.Snapshots()[0].ID))
		warns(t, said, "Restored without some metadata", "shop-media/a: the attribute security.NTACL")
		s.hasUpload("a", "photo a")
	})
}

func TestKeptVolumeStaysExcluded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const file = "services:\n  db: {image: registry.example.net/web:1.0.0, restart: always, volumes: [db:/data]}\n"
		const withCache = file + "  ml: {image: registry.example.net/web:1.0.0, restart: always, volumes: [cache:/data]}\nvolumes: {db: , cache: }"
		s := newShop(t)
		s.write("compose.yaml", withCache)
		o := s.runningOffsite(backuptest.NewRepository())
		config := backedUp(s.config, "exclude", []any{"cache"})
		s.mustApply(config)
		s.write("compose.yaml", file+"volumes: {db: }")
		s.mustApply(config)
		s.mustNot("destroy", s.destroy())
		s.mustApply(config)
		s.must(o.night())
		if _, kept := s.incus.VolumeContent(incustest.DefaultPool, "shop-cache"); !kept || len(o.repository.Snapshots()[0].Volumes) != 1 {
			t.Errorf("the server has %v, and the backup %v", s.incus.Volumes(), o.repository.Snapshots()[0].Volumes)
		}

		next := newShop(t)
		next.write("compose.yaml", file+"volumes: {db: }")
		next.runningOffsite(o.repository)
		config = backedUp(next.config, "exclude", []any{"cache"}, "restore", "latest")
		warns(t, next.plan(config).diagnostics, "Exclusion has no effect", `"cache"`)
		next.mustApply(config)
		next.mustApply(with(config, "variables", values{"UNUSED": "1"}))
	})
}

func TestFolderIsBackedUpWithoutTheRepositoryInIt(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer().withPhotos()
		o := h.newOffsite(backuptest.NewRepository())
		o.mustApply(with(o.config, "repository", photoFolder+"/restic/"))
		mentions(t, h.plan(backedUp(h.config, "folders", []any{photoFolder + "/restic"})).diagnostics, "belongs to the repository")
		h.mustApply(backedUp(h.config, "folders", []any{photoFolder}))
		o.agents.Append(photoFolder+"/a", "1")
		o.agents.Append(photoFolder+"/restic/data/01", "pack")
		o.must(o.night())

		var saved []string
		for file := range o.repository.Snapshots()[0].Files() {
			if strings.HasPrefix(file, "folder.") {
				saved = append(saved, file)
			}
		}
		if len(saved) != 1 || !strings.HasSuffix(saved[0], "/a") {
			t.Errorf("the backup has %q", saved)
		}
	})
}
