package backups_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// shopWithUploads returns a backup with three files in the volume media.
func shopWithUploads(t *testing.T, more ...any) (*Shop, *Offsite) {
	t.Helper()
	s, o := BackedUpShop(t, backuptest.NewRepository(), more...)
	for _, name := range []string{"a", "b", "c"} {
		s.Upload(name, "photo "+name)
	}
	s.Must(o.Night())
	return s, o
}

func TestRestoreOfVolumesContinuesUntilADestroy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		home, o := shopWithUploads(t)
		s := NewShop(t)
		s.RunningOffsite(o.Repository)
		o.Repository.CutRestoreAfter(2)
		Mentions(t, s.Apply(BackedUp(s.Config, "restore", "latest")), "the next apply continues")
		s.Incus.FailOperation(2, incustest.To(http.MethodPut, "/1.0/instances/backup-offsite"), incustest.LostFileServer) // it detaches a volume
		s.MustApply(BackedUp(s.Config, "restore", "latest"))
		s.HasUpload("a", "photo a")
		s.HasUpload("c", "photo c")
		if got := o.Repository.Downloads(); got != 3 || len(s.Partials()) > 0 {
			t.Errorf("%d files were downloaded, want 3. Left: %q", got, s.Partials())
		}

		o.Repository.CutRestoreAfter(1)
		Mentions(t, home.Apply(With(home.Config, "restore_point", app.BackupPoint(o.Repository.Snapshots()[0].ID))), "the next apply continues")
		kept := home.Partials()
		home.MustNot("destroy", home.Destroy())
		if len(kept) == 0 || len(home.Partials()) > 0 {
			t.Errorf("the return has kept %q, and the destroy %q", kept, home.Partials())
		}
	})
}

func TestDamagedFilesAreNamedAndNeedConsent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, o := shopWithUploads(t)
		id := o.Repository.Snapshots()[0].ID
		o.Repository.Damage("b")
		s := NewShop(t)
		s.RunningOffsite(o.Repository)
		for _, accepted := range []any{nil, "0123abcd"} {
			said := s.Apply(BackedUp(s.Config, "restore", "latest", "accept_damage", accepted))
			Mentions(t, said, "Restore failed", "- shop-media/b\n", `accept_damage = "`+id)
		}
		Warns(t, s.Apply(BackedUp(s.Config, "restore", "latest", "accept_damage", id)), "Damaged files were accepted", "shop-media/b")
		s.HasUpload("a", "photo a")
		s.HasUpload("c", "photo c")
		if got := o.Repository.Downloads(); got != 2 {
			t.Errorf("%d files were downloaded, want 2", got)
		}
	})
}

func TestRecoveryGoesOnWithoutADeletedBuild(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		home, o := shopWithUploads(t)
		web, _ := home.Incus.Instance("shop-web")
		s := NewShop(t)
		s.RunningOffsite(o.Repository)
		s.Incus.AddContainerImage(FollowedServer, "web:1.0.0", app.ImageConfig{Command: []string{"rebuilt"}})
		s.Incus.Registry().Intercept(func(w http.ResponseWriter, r *http.Request) bool {
			deleted := strings.HasSuffix(r.URL.Path, web.Config[app.KeyDigest])
			if deleted {
				http.NotFound(w, r)
			}
			return deleted
		})
		Mentions(t, s.Apply(BackedUp(s.Config, "restore", "latest")), "which the registry has deleted", "backup.pin_images = false")
		s.MustApply(BackedUp(s.Config, "restore", "latest", "pin_images", false))
		s.HasUpload("a", "photo a")
	})
}
