package provider_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

const photoFolder = "/srv/photos"

// withPhotos makes a holder mount photoFolder, and /srv/films.
func (h *holder) withPhotos() *holder {
	if files, isStack := h.config["files"].([]any); isStack {
		s := &shop{testResource: h.testResource, folder: strings.TrimSuffix(fmt.Sprint(files[0]), "compose.yaml")}
		s.write("compose.yaml", "services: {db: {image: registry.example.net/web:1.0.0, restart: always, "+
			`volumes: [db:/data, /srv/photos:/photos, "/srv/films:/films:ro"]}}`+"\nvolumes: {db: }")
		return h
	}
	h.config = with(h.config, "devices", values{
		"photos": values{"type": "disk", "source": photoFolder, "path": "/photos"},
		"films":  values{"type": "disk", "source": "/srv/films", "path": "/films", "readonly": "true"},
	})
	return h
}

// photoScope returns arguments for backedUp.
func photoScope(more ...any) []any {
	return append([]any{"folders", []any{photoFolder}, "exclude", []any{photoFolder + "/thumbs/**"}}, more...)
}

var threePhotos = map[string]string{"/a": "1", "/b": "2", "/2024/c": "3"}

// startWithPhotos returns a backup that has threePhotos, and the text "rows" in the volume.
func (h *holder) startWithPhotos(more ...any) (*offsite, backuptest.Snapshot) {
	h.t.Helper()
	o := h.withPhotos().start(backuptest.NewRepository(), photoScope(more...)...)
	for file, content := range threePhotos {
		o.agents.Append(photoFolder+file, content)
	}
	o.agents.Append(photoFolder+"/thumbs/a", "small")
	return o, h.backsUp(o, "rows")
}

func (o *offsite) hasInFolder(want map[string]string) {
	o.t.Helper()
	if got := o.agents.Folder(photoFolder); !maps.Equal(got, want) {
		o.t.Errorf("the folder has %q, want %q", got, want)
	}
}

func TestRecoveryFillsAFolderAndOverwritesNothing(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		first, _ := onNewServer().startWithPhotos()
		h := onNewServer().withPhotos()
		o := h.runningOffsite(first.repository)
		config := backedUp(h.config, photoScope("restore", "latest")...)
		warns(t, h.apply(config), "Folder was restored", "without what was excluded: /srv/photos/thumbs/**")
		h.holds("rows")
		o.hasInFolder(threePhotos)
		h.mustBeSettled(config)

		// The volumes survive the disk of the folder.
		h.mustNot("destroy", h.destroy())
		o.agents.Erase(photoFolder)
		mentions(t, h.apply(backedUp(h.config, photoScope()...)), "folder /srv/photos is missing or empty")
		h.mustApply(config)
		o.hasInFolder(threePhotos)

		h = onNewServer().withPhotos()
		o = h.runningOffsite(first.repository)
		o.agents.Append(photoFolder+"/a", "newer")
		warns(t, h.apply(backedUp(h.config, photoScope("restore", "latest")...)), "Existing files were kept", `["/a"]`)
		h.holds("rows")
		o.hasInFolder(map[string]string{"/a": "newer", "/b": "2", "/2024/c": "3"})
	})
}

func TestFolderThatHasBecomeEmptyIsNoBackup(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		o, _ := onNewServer().startWithPhotos()
		o.agents.Erase(photoFolder)
		for range 2 {
			failsWith(t, o.night(), "/srv/photos had files at the last backup")
		}
		o.hasBackups(1)
		o.must(o.backUpNow("-accept-folders"))
		o.must(o.night())
	})
}

func TestBackupThatLacksAFileOfAFolderIsNeverLatest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, good := newStackHolder(t).startWithPhotos()
		first.repository.FailToRead("b")
		failsWith(t, first.night(), "could not do all of its work")
		h := newStackHolder(t).withPhotos()
		o := h.runningOffsite(first.repository)
		warns(t, h.apply(backedUp(h.config, photoScope("restore", "latest")...)), "Restored from a backup", good.ID)
		o.hasInFolder(threePhotos)
	})
}

func TestRestoreOfAFolderContinuesAndOverwritesNothing(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		first, _ := onNewServer().startWithPhotos()
		h := onNewServer().withPhotos()
		o := h.runningOffsite(first.repository)
		config := backedUp(h.config, photoScope("restore", "latest")...)
		o.repository.CutRestoreAfter(2)
		mentions(t, h.apply(config), "Restore failed", "the next apply continues")
		o.agents.Append(photoFolder+"/a", "written meanwhile")
		h.mustApply(config)
		o.hasInFolder(map[string]string{"/a": "written meanwhile", "/b": "2", "/2024/c": "3"})
		if got := o.repository.Downloads(); got != 3 {
			t.Errorf("%d files were downloaded, want 3", got)
		}
	})
}

func TestExcludedVolumeStartsEmptyAndSurvivesAReturn(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h, repository := onNewServer(), backuptest.NewRepository()
		h.config = h.withLogs()
		scope := []any{"exclude", []any{"logs"}, "drill_every", "30d"}
		saved := h.backsUp(h.start(repository, scope...), "rows")
		if len(saved.Volumes) != 1 {
			t.Errorf("the backup has %v", saved.Volumes)
		}
		h.mustNot("refresh", h.refresh())
		warns(t, h.apply(backedUp(h.config, scope...)), "Drill passed")
		h.must(h.incus.SetVolumeContent(incustest.DefaultPool, h.volume, "accident"))
		warns(t, h.apply(with(backedUp(h.config, scope...), "restore_point", app.BackupPoint(saved.ID))), "without what was excluded: logs")
		h.holds("rows")

		h = onNewServer()
		h.config = h.withLogs()
		h.runningOffsite(repository)
		said := h.apply(backedUp(h.config, append(scope, "restore", "latest")...))
		warns(t, said, "without what was excluded: logs")
		if h.holds("rows"); strings.Contains(texts(said), "Volume was not restored") {
			t.Errorf("the apply warns of the excluded volume:\n%s", texts(said))
		}
	})
}

func TestDrillSeesOnlyWhatARecoveryWouldHave(t *testing.T) {
	t.Parallel()
	for _, sees := range [][]any{{}, {"/srv/films"}} {
		forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
			h := onNewServer()
			more := []any{"drill_every", "30d", "drill_sees", sees}
			h.startWithPhotos(more...)
			sources := map[string]string{}
			var photo string
			h.incus.OnStart = func(i incus.Instance) error {
				for _, device := range i.Devices {
					if device["path"] == "/photos" || device["path"] == "/films" {
						sources[device["path"]] = device["source"]
					}
				}
				if name, _, mounted := strings.Cut(sources["/photos"], "/"); mounted {
					photo += h.incus.VolumeFiles(incustest.DefaultPool, name)[photoFolder+"/a"]
				}
				return nil
			}
			h.mustNot("refresh", h.refresh())
			want := map[bool]string{false: "only the backup's files in /srv/films", true: "has seen the live /srv/films"}[len(sees) > 0]
			warns(t, h.apply(backedUp(h.config, photoScope(more...)...)), "Drill passed", want)
			if photo != "1" || (sources["/films"] == "/srv/films") != (len(sees) > 0) {
				t.Errorf("the sandbox had %q, and the photo %q", sources, photo)
			}
		})
	}
}

func TestListsOfABackupTakeEffectOrAreRefused(t *testing.T) {
	t.Parallel()
	h := newStackHolder(t).withPhotos()
	for _, c := range []struct {
		argument, want string
		entries        []any
	}{
		{"folders", "is not a folder of the server", []any{"photos"}},
		{"folders", "overlaps", []any{photoFolder, photoFolder + "/2024"}},
		{"folders", "which it doesn't mount", []any{"/srv/fotos"}},
		{"exclude", "Its volumes are: db", []any{"cache"}},
		{"exclude", "is not a volume or a pattern", []any{"db/[a"}},
		{"exclude", "is not a volume or a pattern", []any{"db/../x"}},
		{"exclude", "is in none of backup.folders", []any{"/data/cache"}},
		{"exclude", "is empty", []any{""}},
		{"also_to", "is named twice", []any{"offsite"}},
		{"also_to", "Each project needs its own", []any{"other/usb"}},
		{"drill_sees", "needs the argument drill_every", []any{"/srv/films"}},
	} {
		config := backedUp(h.config, c.argument, c.entries)
		said := h.validate(config)
		if !hasError(said) {
			said = h.plan(config).diagnostics
		}
		mentions(t, said, c.want)
	}
}

func TestDataSourceSaysWhatIsNotInTheBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newStackHolder(t)
		h.startWithPhotos()
		h.machine().mustApply(with(nas(probed), "volumes", values{"data": values{"path": "/data"}}))
		ty := h.schema.DataSourceSchemas["homelabops_backups"].ValueType()
		request := &tfprotov6.ReadDataSourceRequest{TypeName: "homelabops_backups", Config: h.dynamic(ty, h.encode(ty, values{"backup": "offsite"}))}
		resp, err := h.server.ReadDataSource(t.Context(), request)
		h.must(err)
		h.mustNot("read", resp.Diagnostics)
		state := h.decode(ty, resp.State)
		good := at(state, "status.shop.last_success")
		for _, want := range []string{
			"{excluded=[] kind=volume last_success=- name=nas reason=its resource has no argument backup source=nas-data}",
			"{excluded=[] kind=folder last_success=- name=shop reason=it is not in backup.folders source=/srv/films}",
			"{excluded=[thumbs/**] kind=folder last_success=" + good + " name=shop reason=- source=/srv/photos}",
			"{excluded=[] kind=volume last_success=" + good + " name=shop reason=- source=shop-db}",
		} {
			if got := at(state, "data"); !strings.Contains(got, want) {
				t.Errorf("data is %s, want %s in it", got, want)
			}
		}
	})
}

func TestNewAgentKnowsThatAFolderHadFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newStackHolder(t)
		first, _ := h.startWithPhotos()
		first.mustNot("destroy", first.destroy())
		o := h.runningOffsite(first.repository)
		o.agents.Erase(photoFolder)
		failsWith(t, o.night(), "/srv/photos had files at the last backup")
		o.hasBackups(1)
	})
}

func TestRecoveryRefusesAFolderWhosePathHasChanged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, _ := newStackHolder(t).startWithPhotos()
		h := newStackHolder(t).withPhotos()
		h.runningOffsite(first.repository)
		mentions(t, h.apply(backedUp(h.config, "folders", []any{"/srv/films"}, "restore", "latest")), "but has the files of /srv/photos")
	})
}

func TestRecoveryOfOnlyAFolderStillImportsIntoANewVolume(t *testing.T) {
	t.Parallel()
	const file = "services: {db: {image: registry.example.net/web:1.0.0, restart: always, volumes: [/srv/photos:/photos"
	lost := newShop(t)
	lost.write("compose.yaml", file+"]}}")
	first := lost.runningOffsite(backuptest.NewRepository())
	lost.mustApply(backedUp(lost.config, photoScope()...))
	first.agents.Append(photoFolder+"/a", "1")
	lost.must(first.night())

	s := newShop(t)
	s.write("compose.yaml", file+", db:/data]}}\nvolumes: {db: }")
	s.runningOffsite(first.repository)
	config := with(backedUp(s.config, photoScope("restore", "latest")...), "volumes", values{"db": values{"import_from": "missing.tar"}})
	mentions(t, s.apply(config), "has no such file")

	// On its own server, the folder has survived, and nothing is restored.
	lost.mustNot("destroy", lost.destroy())
	lost.write("compose.yaml", file+", db:/data]}}\nvolumes: {db: }")
	mentions(t, lost.apply(with(config, "files", lost.config["files"])), "has no such file")
}
