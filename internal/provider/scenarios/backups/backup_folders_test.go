package backups_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// withPhotos makes a holder mount photoFolder, and /srv/films.
func (h *holder) withPhotos() *holder {
	if files, isStack := h.config["files"].([]any); isStack {
		s := &Shop{TestResource: h.TestResource, Folder: strings.TrimSuffix(fmt.Sprint(files[0]), "compose.yaml")}
		s.Write("compose.yaml", "services: {db: {image: registry.example.net/web:1.0.0, restart: always, "+
			`volumes: [db:/data, /srv/photos:/photos, "/srv/films:/films:ro"]}}`+"\nvolumes: {db: }")
		return h
	}
	h.config = With(h.config, "devices", Values{
		"photos": Values{"type": "disk", "source": PhotoFolder, "path": "/photos"},
		"films":  Values{"type": "disk", "source": "/srv/films", "path": "/films", "readonly": "true"},
	})
	return h
}

// photoScope returns arguments for backedUp.
func photoScope(more ...any) []any {
	return append([]any{"folders", []any{PhotoFolder}, "exclude", []any{PhotoFolder + "/thumbs/**"}}, more...)
}

var threePhotos = map[string]string{"/a": "1", "/b": "2", "/2024/c": "3"}

// startWithPhotos returns a backup that has threePhotos, and the text "rows" in the volume.
func (h *holder) startWithPhotos(more ...any) (*Offsite, backuptest.Snapshot) {
	h.T.Helper()
	o := h.withPhotos().start(backuptest.NewRepository(), photoScope(more...)...)
	for file, content := range threePhotos {
		o.Agents.Append(PhotoFolder+file, content)
	}
	o.Agents.Append(PhotoFolder+"/thumbs/a", "small")
	return o, h.backsUp(o, "rows")
}

func TestRecoveryFillsAFolderAndOverwritesNothing(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		first, _ := onNewServer().startWithPhotos()
		h := onNewServer().withPhotos()
		o := h.RunningOffsite(first.Repository)
		config := BackedUp(h.config, photoScope("restore", "latest")...)
		Warns(t, h.Apply(config), "Folder was restored", "without what was excluded: /srv/photos/thumbs/**")
		h.holds("rows")
		o.HasInFolder(threePhotos)
		h.MustBeSettled(config)

		// The volumes survive the disk of the folder.
		h.MustNot("destroy", h.Destroy())
		o.Agents.Erase(PhotoFolder)
		Mentions(t, h.Apply(BackedUp(h.config, photoScope()...)), "folder /srv/photos is missing or empty")
		h.MustApply(config)
		o.HasInFolder(threePhotos)

		h = onNewServer().withPhotos()
		o = h.RunningOffsite(first.Repository)
		o.Agents.Append(PhotoFolder+"/a", "newer")
		Warns(t, h.Apply(BackedUp(h.config, photoScope("restore", "latest")...)), "Existing files were kept", `["/a"]`)
		h.holds("rows")
		o.HasInFolder(map[string]string{"/a": "newer", "/b": "2", "/2024/c": "3"})
	})
}

func TestFolderThatHasBecomeEmptyIsNoBackup(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		o, _ := onNewServer().startWithPhotos()
		o.Agents.Erase(PhotoFolder)
		for range 2 {
			failsWith(t, o.Night(), "/srv/photos had files at the last backup")
		}
		o.HasBackups(1)
		o.Must(o.BackUpNow("-accept-folders"))
		o.Must(o.Night())
	})
}

func TestBackupThatLacksAFileOfAFolderIsNeverLatest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, good := newStackHolder(t).startWithPhotos()
		first.Repository.FailToRead("b")
		failsWith(t, first.Night(), "could not do all of its work")
		h := newStackHolder(t).withPhotos()
		o := h.RunningOffsite(first.Repository)
		Warns(t, h.Apply(BackedUp(h.config, photoScope("restore", "latest")...)), "Restored from a backup", good.ID)
		o.HasInFolder(threePhotos)
	})
}

func TestRestoreOfAFolderContinuesAndOverwritesNothing(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		first, _ := onNewServer().startWithPhotos()
		h := onNewServer().withPhotos()
		o := h.RunningOffsite(first.Repository)
		config := BackedUp(h.config, photoScope("restore", "latest")...)
		o.Repository.CutRestoreAfter(2)
		Mentions(t, h.Apply(config), "Restore failed", "the next apply continues")
		o.Agents.Append(PhotoFolder+"/a", "written meanwhile")
		h.MustApply(config)
		o.HasInFolder(map[string]string{"/a": "written meanwhile", "/b": "2", "/2024/c": "3"})
		if got := o.Repository.Downloads(); got != 3 {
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
		h.MustNot("refresh", h.Refresh())
		Warns(t, h.Apply(BackedUp(h.config, scope...)), "Drill passed")
		h.Must(h.Incus.SetVolumeContent(incustest.DefaultPool, h.volume, "accident"))
		Warns(t, h.Apply(With(BackedUp(h.config, scope...), "restore_point", app.BackupPoint(saved.ID))), "without what was excluded: logs")
		h.holds("rows")

		h = onNewServer()
		h.config = h.withLogs()
		h.RunningOffsite(repository)
		said := h.Apply(BackedUp(h.config, append(scope, "restore", "latest")...))
		Warns(t, said, "without what was excluded: logs")
		if h.holds("rows"); strings.Contains(Texts(said), "Volume was not restored") {
			t.Errorf("the apply warns of the excluded volume:\n%s", Texts(said))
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
			h.Incus.OnStart = func(i incus.Instance) error {
				for _, device := range i.Devices {
					if device["path"] == "/photos" || device["path"] == "/films" {
						sources[device["path"]] = device["source"]
					}
				}
				if name, _, mounted := strings.Cut(sources["/photos"], "/"); mounted {
					photo += h.Incus.VolumeFiles(incustest.DefaultPool, name)[PhotoFolder+"/a"]
				}
				return nil
			}
			h.MustNot("refresh", h.Refresh())
			want := map[bool]string{false: "only the backup's files in /srv/films", true: "has seen the live /srv/films"}[len(sees) > 0]
			Warns(t, h.Apply(BackedUp(h.config, photoScope(more...)...)), "Drill passed", want)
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
		{"folders", "overlaps", []any{PhotoFolder, PhotoFolder + "/2024"}},
		{"folders", "which it doesn't mount", []any{"/srv/fotos"}},
		{"exclude", "Its volumes are: db", []any{"cache"}},
		{"exclude", "is not a volume, a folder or a pattern", []any{"db/[a"}},
		{"exclude", "is not a volume, a folder or a pattern", []any{"db/../x"}},
		{"exclude", "in none of backup.folders", []any{"/data/cache"}},
		{"exclude", "is empty", []any{""}},
		{"also_to", "is named twice", []any{"offsite"}},
		{"also_to", "Each project needs its own", []any{"other/usb"}},
		{"drill_sees", "needs the argument drill_every", []any{"/srv/films"}},
	} {
		config := BackedUp(h.config, c.argument, c.entries)
		said := h.Validate(config)
		if !HasError(said) {
			said = h.Plan(config).Diagnostics
		}
		Mentions(t, said, c.want)
	}
}

func TestDataSourceSaysWhatIsNotInTheBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newStackHolder(t)
		h.startWithPhotos()
		h.Machine().MustApply(With(Nas(Probed), "volumes", Values{"data": Values{"path": "/data"}}))
		ty := h.Schema.DataSourceSchemas["homelabops_backups"].ValueType()
		request := &tfprotov6.ReadDataSourceRequest{TypeName: "homelabops_backups", Config: h.Dynamic(ty, h.Encode(ty, Values{"backup": "offsite"}))}
		resp, err := h.Server.ReadDataSource(t.Context(), request)
		h.Must(err)
		h.MustNot("read", resp.Diagnostics)
		state := h.Decode(ty, resp.State)
		good := At(state, "status.shop.last_success")
		for _, want := range []string{
			"{excluded=[] kind=volume last_success=- name=nas reason=its resource has no argument backup source=nas-data}",
			"{excluded=[] kind=folder last_success=- name=shop reason=it is not in backup.folders source=/srv/films}",
			"{excluded=[thumbs/**] kind=folder last_success=" + good + " name=shop reason=- source=/srv/photos}",
			"{excluded=[] kind=volume last_success=" + good + " name=shop reason=- source=shop-db}",
		} {
			if got := At(state, "data"); !strings.Contains(got, want) {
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
		first.MustNot("destroy", first.Destroy())
		o := h.RunningOffsite(first.Repository)
		o.Agents.Erase(PhotoFolder)
		failsWith(t, o.Night(), "/srv/photos had files at the last backup")
		o.HasBackups(1)
	})
}

func TestRecoveryRefusesAFolderWhosePathHasChanged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, _ := newStackHolder(t).startWithPhotos()
		h := newStackHolder(t).withPhotos()
		h.RunningOffsite(first.Repository)
		Mentions(t, h.Apply(BackedUp(h.config, "folders", []any{"/srv/films"}, "restore", "latest")), "but has the files of /srv/photos")
	})
}

func TestRecoveryOfOnlyAFolderStillImportsIntoANewVolume(t *testing.T) {
	t.Parallel()
	const file = "services: {db: {image: registry.example.net/web:1.0.0, restart: always, volumes: [/srv/photos:/photos"
	lost := NewShop(t)
	lost.Write("compose.yaml", file+"]}}")
	first := lost.RunningOffsite(backuptest.NewRepository())
	lost.MustApply(BackedUp(lost.Config, photoScope()...))
	first.Agents.Append(PhotoFolder+"/a", "1")
	lost.Must(first.Night())

	s := NewShop(t)
	s.Write("compose.yaml", file+", db:/data]}}\nvolumes: {db: }")
	s.RunningOffsite(first.Repository)
	config := With(BackedUp(s.Config, photoScope("restore", "latest")...), "volumes", Values{"db": Values{"import_from": "missing.tar"}})
	Mentions(t, s.Apply(config), "has no such file")

	// On its own server, the folder has survived, and nothing is restored.
	lost.MustNot("destroy", lost.Destroy())
	lost.Write("compose.yaml", file+", db:/data]}}\nvolumes: {db: }")
	Mentions(t, lost.Apply(With(config, "files", lost.Config["files"])), "has no such file")
}
