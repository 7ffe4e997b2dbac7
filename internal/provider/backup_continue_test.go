package provider_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

func (w *world) partials() (names []string) {
	for _, v := range w.incus.Volumes() {
		if volume.IsPartial(v.Name) {
			names = append(names, v.Name)
		}
	}
	return names
}

// shopWithUploads returns a backup with three files in the volume media.
func shopWithUploads(t *testing.T, more ...any) (*shop, *offsite) {
	t.Helper()
	s, o := backedUpShop(t, backuptest.NewRepository(), more...)
	for _, name := range []string{"a", "b", "c"} {
		s.upload(name, "photo "+name)
	}
	s.must(o.night())
	return s, o
}

func TestRestoreOfVolumesContinuesUntilADestroy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		home, o := shopWithUploads(t)
		s := newShop(t)
		s.runningOffsite(o.repository)
		o.repository.CutRestoreAfter(2)
		mentions(t, s.apply(backedUp(s.config, "restore", "latest")), "the next apply continues")
		s.mustApply(backedUp(s.config, "restore", "latest"))
		s.hasUpload("a", "photo a")
		s.hasUpload("c", "photo c")
		if got := o.repository.Downloads(); got != 3 || len(s.partials()) > 0 {
			t.Errorf("%d files were downloaded, want 3. Left: %q", got, s.partials())
		}

		o.repository.CutRestoreAfter(1)
		mentions(t, home.apply(with(home.config, "restore_point", app.BackupPoint(o.repository.Snapshots()[0].ID))), "the next apply continues")
		kept := home.partials()
		home.mustNot("destroy", home.destroy())
		if len(kept) == 0 || len(home.partials()) > 0 {
			t.Errorf("the return has kept %q, and the destroy %q", kept, home.partials())
		}
	})
}

func TestDamagedFilesAreNamedAndNeedConsent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, o := shopWithUploads(t)
		id := o.repository.Snapshots()[0].ID
		o.repository.Damage("b")
		s := newShop(t)
		s.runningOffsite(o.repository)
		for _, accepted := range []any{nil, "0123abcd"} {
			said := s.apply(backedUp(s.config, "restore", "latest", "accept_damage", accepted))
			mentions(t, said, "Restore failed", "- shop-media/b\n", `accept_damage = "`+id)
		}
		warns(t, s.apply(backedUp(s.config, "restore", "latest", "accept_damage", id)), "Damaged files were accepted", "shop-media/b")
		s.hasUpload("a", "photo a")
		s.hasUpload("c", "photo c")
		if got := o.repository.Downloads(); got != 2 {
			t.Errorf("%d files were downloaded, want 2", got)
		}
	})
}

func TestRecoveryGoesOnWithoutADeletedBuild(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		home, o := shopWithUploads(t)
		web, _ := home.incus.Instance("shop-web")
		s := newShop(t)
		s.runningOffsite(o.repository)
		s.incus.AddContainerImage(followedServer, "web:1.0.0", app.ImageConfig{Command: []string{"rebuilt"}})
		s.incus.Registry().Intercept(func(w http.ResponseWriter, r *http.Request) bool {
			deleted := strings.HasSuffix(r.URL.Path, web.Config[app.KeyDigest])
			if deleted {
				http.NotFound(w, r)
			}
			return deleted
		})
		mentions(t, s.apply(backedUp(s.config, "restore", "latest")), "which the registry has deleted", "backup.pin_images = false")
		s.mustApply(backedUp(s.config, "restore", "latest", "pin_images", false))
		s.hasUpload("a", "photo a")
	})
}
