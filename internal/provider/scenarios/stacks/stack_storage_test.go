package stacks_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestPlanSaysWhatEachPathOfAStackIs(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("config/a.ini", "a")
	s.Write("compose.yaml", strings.Replace(ShopFile, "[media:/media]", "[./config:/config, ./consume:/consume, ~/Pictures:/pictures, /srv/a:/a:ro]", 1))
	Mentions(t, s.Plan(With(s.Config, "volumes", Values{"db:/sockets": Values{"import_from": "/srv/old"}})).Diagnostics,
		"./config is the new volume shop-dir-config, and gets a copy of its files (1)", "./consume is the new volume shop-dir-consume, and starts empty",
		"~/Pictures is the new volume shop-dir-home-pictures, and starts empty", "/srv/a is a path of the Incus server. Rollbacks don't restore it",
		"db:/sockets is the new volume shop-db-sockets, and gets only a copy of /srv/old")
}

func TestVolumeOfAStackGrowsInPlaceAndStaysInItsPool(t *testing.T) {
	t.Parallel()
	s := NewShop(t, incustest.WithPool("tank", "zfs"))
	media := func(settings Values) Values { return With(s.Config, "volumes", Values{"media": settings}) }
	Says(t, s.Apply(With(s.Config, "volumes", Values{"medai": Values{"size": "1GiB"}})), "Change refused", `volumes has "medai"`, "db, db-sockets, media")
	Says(t, s.Apply(media(Values{"import_from": "old/media"})), "Invalid volume", "Write the absolute path")
	Says(t, s.Apply(media(Values{"import_from": "none.tar"})), "Change refused", "has no such file")
	s.MustApply(media(Values{"size": "1GiB", "pool": "tank"}))
	c := s.Plan(media(Values{"size": "2GiB"}))
	c.Expect(t, "rollout_plan.strategy", "in-place")
	s.MustNot("grow", s.CarryOut(c))
	s.MustBeSettled(media(Values{"size": "2GiB"}))
	Says(t, s.Apply(media(Values{"size": "1GiB"})), "Change refused", "from 2GiB to 1GiB")
	Says(t, s.Apply(media(Values{"pool": "default"})), "Change refused", "incus storage volume move tank/shop-media default/shop-media")
	Warns(t, s.Plan(media(Values{"import_from": "/srv/media"})).Diagnostics, "Nothing is imported", "volume shop-media exists, so /srv/media is not read")
}

func TestCloneWithoutTheEnvFileIsRefused(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write(".env", "PASSWORD=secret\nUNUSED=1\n")
	s.MustApply(s.Config)
	s.Must(os.Remove(filepath.Join(s.Folder, ".env")))
	Says(t, s.Apply(s.Config), "Change refused", ".env is missing here, but the running stack has PASSWORD from it")
	s.MustApply(With(s.Config, "variables", Values{"PASSWORD": "other"}))
}

func TestChmodOfAFileKeepsWhatItsServiceHasWritten(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	want, _ := n.Incus.Append("shop-web", "/config/app.db", "row")
	n.Must(os.Chmod(filepath.Join(n.Folder, "config/app.db"), 0o600))
	c := n.Plan(n.Config)
	c.Expect(t, "rollout_plan.services.web", "replace: modes")
	n.MustNot("update", n.CarryOut(c))
	if got := n.Incus.VolumeFiles("default", "shop-dir-config")["/app.db"]; got != want || got == "" {
		t.Errorf("the file has %q, want %q", got, want)
	}
}
