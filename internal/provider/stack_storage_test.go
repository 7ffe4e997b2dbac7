package provider_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestPlanSaysWhatEachPathOfAStackIs(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write("config/a.ini", "a")
	s.write("compose.yaml", strings.Replace(shopFile, "[media:/media]", "[./config:/config, ./consume:/consume, ~/Pictures:/pictures, /srv/a:/a:ro]", 1))
	mentions(t, s.plan(with(s.config, "volumes", values{"db:/sockets": values{"import_from": "/srv/old"}})).diagnostics,
		"./config is the new volume shop-dir-config, and gets a copy of its files (1)", "./consume is the new volume shop-dir-consume, and starts empty",
		"~/Pictures is the new volume shop-dir-home-pictures, and starts empty", "/srv/a is a path of the Incus server. Rollbacks don't restore it",
		"db:/sockets is the new volume shop-db-sockets, and gets only a copy of /srv/old")
}

func TestVolumeOfAStackGrowsInPlaceAndStaysInItsPool(t *testing.T) {
	t.Parallel()
	s := newShop(t, incustest.WithPool("tank", "zfs"))
	media := func(settings values) values { return with(s.config, "volumes", values{"media": settings}) }
	says(t, s.apply(with(s.config, "volumes", values{"medai": values{"size": "1GiB"}})), "Change refused", `volumes has "medai"`, "db, db-sockets, media")
	says(t, s.apply(media(values{"import_from": "old/media"})), "Invalid volume", "Write the absolute path")
	says(t, s.apply(media(values{"import_from": "none.tar"})), "Change refused", "has no such file")
	s.mustApply(media(values{"size": "1GiB", "pool": "tank"}))
	c := s.plan(media(values{"size": "2GiB"}))
	c.expect(t, "rollout_plan.strategy", "in-place")
	s.mustNot("grow", s.carryOut(c))
	s.mustBeSettled(media(values{"size": "2GiB"}))
	says(t, s.apply(media(values{"size": "1GiB"})), "Change refused", "from 2GiB to 1GiB")
	says(t, s.apply(media(values{"pool": "default"})), "Change refused", "incus storage volume move tank/shop-media default/shop-media")
	warns(t, s.plan(media(values{"import_from": "/srv/media"})).diagnostics, "Nothing is imported", "volume shop-media exists, so /srv/media is not read")
}

func TestCloneWithoutTheEnvFileIsRefused(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write(".env", "PASSWORD=secret\nUNUSED=1\n")
	s.mustApply(s.config)
	s.must(os.Remove(filepath.Join(s.folder, ".env")))
	says(t, s.apply(s.config), "Change refused", ".env is missing here, but the running stack has PASSWORD from it")
	s.mustApply(with(s.config, "variables", values{"PASSWORD": "other"}))
}

func TestChmodOfAFileKeepsWhatItsServiceHasWritten(t *testing.T) {
	t.Parallel()
	n := runningNotes(t)
	want, _ := n.incus.Append("shop-web", "/config/app.db", "row")
	n.must(os.Chmod(filepath.Join(n.folder, "config/app.db"), 0o600))
	c := n.plan(n.config)
	c.expect(t, "rollout_plan.services.web", "replace: modes")
	n.mustNot("update", n.carryOut(c))
	if got := n.incus.VolumeFiles("default", "shop-dir-config")["/app.db"]; got != want || got == "" {
		t.Errorf("the file has %q, want %q", got, want)
	}
}
