package backups_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestAWritableFolderIsBackedUpOrExcluded(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer().withPhotos()
		o := h.RunningOffsite(backuptest.NewRepository())
		Says(t, h.Apply(BackedUp(h.config)), "Change refused", `folders = ["/srv/photos"]`, `exclude = ["/srv/photos"]`, "Nothing was changed")
		h.Has(TheAgent)

		for _, answer := range []string{"exclude", "folders"} {
			config := BackedUp(h.config, answer, []any{PhotoFolder})
			h.MustApply(config)
			o.Agents.Append(PhotoFolder+"/a", "1")
			if tags := h.backsUp(o, "rows").Tags; strings.Contains(strings.Join(tags, " "), "lacks=") {
				t.Errorf("with %s, the backup has the tags %q", answer, tags)
			}
			Omits(t, h.Plan(config).Diagnostics, "Backups lack data")
		}
		Says(t, h.Plan(BackedUp(h.config)).Diagnostics, "Change refused", `folders = ["/srv/photos"]`)
	})
}

func TestAFolderThatIsAddedLaterNeedsADecision(t *testing.T) {
	t.Parallel()
	s, _ := BackedUpShop(t, backuptest.NewRepository())
	s.Write("compose.yaml", strings.Replace(ShopFile, "[db:/data]", "[db:/data, /srv/wiki:/wiki]", 1))
	Says(t, s.Apply(s.Config), "Change refused", `adopt_folders = ["/srv/wiki"]`)
}

func TestSharesAndExternalVolumesNeedADecision(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.RunningOffsite(backuptest.NewRepository())
	s.Must(s.Incus.Client(t).CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "old"}))
	s.Write("compose.yaml", `services: {db: {image: registry.example.net/web:1.0.0, restart: always, volumes: [old:/old, nas:/nas]}}
volumes: {old: {external: true}, nas: {driver_opts: {type: nfs, o: addr=192.0.2.9, device: ":/photos"}}}`)

	refusal := s.Plan(BackedUp(s.Config)).Diagnostics
	Says(t, refusal, "Change refused", `exclude = ["old"]`, `folders = ["192.0.2.9:/photos"]`, `exclude = ["192.0.2.9:/photos"]`)
	Omits(t, refusal, `folders = ["old"]`, "adopt_folders")
	s.MustNot("plan", s.Plan(BackedUp(s.Config, "exclude", []any{"old", "192.0.2.9:/photos"})).Diagnostics)
}

func TestADatabaseInAFolderIsNotOfferedAsAFolder(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", "services: {db: {image: postgres:17, volumes: [/srv/db:/var/lib/postgresql/data]}}")
	refusal := s.Plan(BackedUp(s.Config)).Diagnostics
	Says(t, refusal, "Change refused", `adopt_folders = ["/srv/db"]`, `adopt_folders = ["/srv"]`, "with a database")
	Omits(t, refusal, ` folders = [`)
}

func TestAnUndecidedFolderBlocksNoRecoveryBackupOrDestroy(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		repository := backuptest.NewRepository()
		lost := onNewServer()
		lost.backsUp(lost.start(repository), "rows")

		h := onNewServer().withPhotos()
		o := h.RunningOffsite(repository)
		config := BackedUp(h.config, "restore", "latest")
		WarnsOf(t, h.Plan(config).Diagnostics, "Backups lack data", `exclude = ["/srv/photos"]`)
		h.MustApply(config)
		h.holds("rows")

		h.MustNot("refresh", h.Refresh())
		WarnsOf(t, h.Plan(config).Diagnostics, "Backups lack data")
		Says(t, h.Plan(BackedUp(h.config)).Diagnostics, "Change refused", "its backups lack")
		h.Pass(48 * time.Hour)
		if tags := h.backsUp(o, "more").Tags; !slices.Contains(tags, "lacks=%2Fsrv%2Fphotos") {
			t.Errorf("the backup has the tags %q", tags)
		}
		h.MustNot("destroy", h.Destroy())
	})
}

func TestRestoreDoesNotExemptANewStackFromTheDecision(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.RunningOffsite(backuptest.NewRepository())
	s.Write("compose.yaml", "services: {wiki: {image: registry.example.net/web:1.0.0, restart: always, volumes: [/srv/wiki:/wiki]}}")
	Says(t, s.Apply(BackedUp(s.Config, "restore", "latest")), "Change refused", `folders = ["/srv/wiki"]`)
}

func TestTheChoicesCoverFilesAndTheWholeServer(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", "services: {a: {image: registry.example.net/web:1.0.0, volumes: [/srv/a/wiki.js:/wiki, /:/host]}}")
	refusal := s.Plan(BackedUp(s.Config)).Diagnostics
	Says(t, refusal, "Change refused", `adopt_folders = ["/srv/a/wiki.js"]`, ` folders = ["/srv/a"]`, `exclude = ["/"]`)
	Omits(t, refusal, `folders = ["/"]`)

	Says(t, s.Plan(BackedUp(s.Config, "exclude", []any{"/"})).Diagnostics, "Change refused", `exclude = ["/srv/a/wiki.js"]`)
	s.MustNot("plan", s.Plan(BackedUp(s.Config, "exclude", []any{"/", "/srv/a/wiki.js"})).Diagnostics)
}
