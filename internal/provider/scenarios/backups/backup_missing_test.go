package backups_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestRecoveryGivesAFolderEachMissingFile(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		first, _ := onNewServer().startWithPhotos()
		h := onNewServer().withPhotos()
		o := h.RunningOffsite(first.Repository)
		o.Agents.Append(PhotoFolder+"/marker", "of another stack")
		o.Agents.Append(PhotoFolder+"/b", "2")
		Warns(t, h.Apply(BackedUp(h.config, photoScope("restore", "latest")...)), "Folder was restored")
		o.HasInFolder(map[string]string{"/a": "1", "/b": "2", "/2024/c": "3", "/marker": "of another stack"})
		if got := o.Repository.Downloads(); got != 2 {
			t.Errorf("%d files were downloaded, want 2", got)
		}

		// The volumes survive the disk of the folder.
		h.MustNot("destroy", h.Destroy())
		o.Agents.Erase(PhotoFolder)
		o.Agents.Append(PhotoFolder+"/marker", "again")
		Mentions(t, h.Apply(BackedUp(h.config, photoScope()...)), "folder /srv/photos lacks most of its data")
		h.MustApply(BackedUp(h.config, photoScope("restore", "latest")...))
		o.HasInFolder(map[string]string{"/a": "1", "/b": "2", "/2024/c": "3", "/marker": "again"})
	})
}

func TestReplacementBringsBackNoDeletedFile(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		o, saved := h.startWithPhotos()
		o.Agents.Erase(PhotoFolder + "/2024")
		o.Agents.Erase(PhotoFolder + "/thumbs")
		h.MustNot("destroy", h.Destroy())
		Warns(t, h.Apply(BackedUp(h.config, photoScope("restore", "latest")...)), "Folder was not restored", "without 1 of the 3 files", saved.ID)
		o.HasInFolder(map[string]string{"/a": "1", "/b": "2"})

		h.MustNot("destroy", h.Destroy())
		h.MustApply(BackedUp(h.config, photoScope("restore", saved.ID)...))
		o.HasInFolder(threePhotos)
	})
}

func TestBackupThatHasLostMostOfItsDataIsReportedAndNotLatest(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		o, _ := h.startWithPhotos()
		o.MustApply(With(With(o.Config, "keep", Values{"daily": 1}), "ping_url", "https://ping.example.net/home"))
		o.Agents.Append(PhotoFolder+"/2024/film", strings.Repeat("x", 10000))
		full := h.backsUp(o, "rows")
		o.Agents.Erase(PhotoFolder + "/2024")
		for range 4 {
			o.Must(o.Night())
			Warns(t, h.Refresh(), "Backup has lost most of its data", full.ID, "-accept-loss")
			if pings := o.Agents.Pings(); !strings.HasSuffix(pings[len(pings)-1], "/fail") {
				t.Errorf("the pings are %q", pings)
			}
		}

		next := onNewServer().withPhotos()
		there := next.RunningOffsite(o.Repository)
		Says(t, next.Apply(BackedUp(next.config, photoScope("restore", "latest")...)), "Change refused", "has lost most of its data", dated(full))
		next.MustApply(BackedUp(next.config, photoScope("restore", full.ID)...))
		if there.Agents.Folder(PhotoFolder)["/2024/film"] == "" {
			t.Error("the film is not back")
		}

		h.PassUntil(12, 0)
		o.Must(o.BackUpNow("-accept-loss"))
		o.Must(o.Night())
		HasTitles(t, h.Refresh())
		if pings := o.Agents.Pings(); strings.HasSuffix(pings[len(pings)-1], "/fail") {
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
		first.Repository.AddNTACL("c")
		home.MustNot("refresh", home.Refresh())
		drilled := home.Apply(BackedUp(home.config, photoScope("drill_every", "30d")...))
		Warns(t, drilled, "Drill passed")
		Warns(t, drilled, title, named)

		h := onNewServer().withPhotos()
		o := h.RunningOffsite(first.Repository)
		Warns(t, h.Apply(BackedUp(h.config, photoScope("restore", "latest")...)), title, named)
		o.HasInFolder(threePhotos)
	})
}

func TestAttributeInAVolumeIsNamedBesideDamage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, o := shopWithUploads(t)
		o.Repository.AddNTACL("a")
		o.Repository.Damage("b")
		s := NewShop(t)
		s.RunningOffsite(o.Repository)
		Mentions(t, s.Apply(BackedUp(s.Config, "restore", "latest")), "is damaged in the repository")
		said := s.Apply(BackedUp(s.Config, "restore", "latest", "accept_damage", o.Repository.Snapshots()[0].ID))
		Warns(t, said, "Restored without some metadata", "shop-media/a: the attribute security.NTACL")
		s.HasUpload("a", "photo a")
	})
}

func TestKeptVolumeStaysExcluded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const file = "services:\n  db: {image: registry.example.net/web:1.0.0, restart: always, volumes: [db:/data]}\n"
		const withCache = file + "  ml: {image: registry.example.net/web:1.0.0, restart: always, volumes: [cache:/data]}\nvolumes: {db: , cache: }"
		s := NewShop(t)
		s.Write("compose.yaml", withCache)
		o := s.RunningOffsite(backuptest.NewRepository())
		config := BackedUp(s.Config, "exclude", []any{"cache"})
		s.MustApply(config)
		s.Write("compose.yaml", file+"volumes: {db: }")
		s.MustApply(config)
		s.MustNot("destroy", s.Destroy())
		s.MustApply(config)
		s.Must(o.Night())
		if _, kept := s.Incus.VolumeContent(incustest.DefaultPool, "shop-cache"); !kept || len(o.Repository.Snapshots()[0].Volumes) != 1 {
			t.Errorf("the server has %v, and the backup %v", s.Incus.Volumes(), o.Repository.Snapshots()[0].Volumes)
		}

		next := NewShop(t)
		next.Write("compose.yaml", file+"volumes: {db: }")
		next.RunningOffsite(o.Repository)
		config = BackedUp(next.Config, "exclude", []any{"cache"}, "restore", "latest")
		Warns(t, next.Plan(config).Diagnostics, "Exclusion has no effect", `"cache"`)
		next.MustApply(config)
		next.MustApply(With(config, "variables", Values{"UNUSED": "1"}))
	})
}

func TestFolderIsBackedUpWithoutTheRepositoryInIt(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer().withPhotos()
		o := h.NewOffsite(backuptest.NewRepository())
		o.MustApply(With(o.Config, "repository", PhotoFolder+"/restic/"))
		onlyRepository := BackedUp(h.config, "folders", []any{PhotoFolder + "/restic"}, "exclude", []any{PhotoFolder})
		Mentions(t, h.Plan(onlyRepository).Diagnostics, "belongs to the repository")
		h.MustApply(BackedUp(h.config, "folders", []any{PhotoFolder}))
		o.Agents.Append(PhotoFolder+"/a", "1")
		o.Agents.Append(PhotoFolder+"/restic/data/01", "pack")
		o.Must(o.Night())

		var saved []string
		for file := range o.Repository.Snapshots()[0].Files() {
			if strings.HasPrefix(file, "folder.") {
				saved = append(saved, file)
			}
		}
		if len(saved) != 1 || !strings.HasSuffix(saved[0], "/a") {
			t.Errorf("the backup has %q", saved)
		}
	})
}
