package provider_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestAStoppedStackKeepsItsBackupsAndStartsWithAnUpdate(t *testing.T) {
	t.Parallel()
	s, o := BackedUpShop(t, backuptest.NewRepository())
	s.Identity = nil // as in Terraform 1.11
	HasTitles(t, s.Apply(Halted(s.Config)))
	s.MustBeSettled(Halted(s.Config))
	s.Must(o.Night())
	if len(o.Repository.Snapshots()) == 0 {
		t.Error("the stopped stack has no backup")
	}
	s.Rests(ShopServices...)

	broken := s.Tag("2.0.0-bad")
	HasTitles(t, s.Plan(Halted(broken)).Diagnostics, "Changes wait for the next start")
	s.MustApply(Halted(broken))
	s.MustBeSettled(Halted(broken))
	s.Expect("services.web.version", "1.0.0")
	s.Rests(ShopServices...)

	Says(t, s.Apply(broken), "Rolled back", BadVersion)
	s.Holds("1.0.0")
	s.MustNot("refresh", s.Refresh())
	s.MustApply(Halted(s.Tag("1.1.0")))
	s.Rests(ShopServices...)
	s.MustApply(s.Tag("1.1.0"))
	s.MustBeSettled(s.Tag("1.1.0"))
	s.Holds("1.0.0 1.1.0")
	s.Boots(ShopServices...)
}

func TestAStoppedStackFollowsNoTagAndIsStoppedAgain(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	config := With(s.Config, "follow_tags", true)
	s.MustApply(Halted(config))
	s.Rests(ShopServices...)
	s.Incus.AddContainerImage(FollowedServer, "web:1.0.0", app.ImageConfig{Command: []string{"web"}, Layers: []string{"sha256:later"}})
	s.Configure(Values{}) // a provider process asks for a tag only once
	s.MustBeSettled(Halted(config))

	s.Edit("shop-db", func(i *incus.Instance) { i.Status = "Running" })
	s.MustNot("refresh", s.Refresh())
	s.MustApply(Halted(config))
	s.Rests(ShopServices...)

	start := s.Plan(config)
	if step := At(start.Planned, "rollout_plan.services.web"); !strings.Contains(step, "the tag has moved") {
		t.Errorf("the start plans %q, and says:\n%s", step, Texts(start.Diagnostics))
	}
	s.MustNot("destroy", s.Destroy())
	s.Has()
	s.HasLogs()
}

func TestALogLastsAsLongAsItsServiceAndIsInNoBackup(t *testing.T) {
	t.Parallel()
	s, o := BackedUpShop(t, backuptest.NewRepository())
	s.Crashes("shop-web", "first words")
	s.MustApply(s.Tag("1.1.0"))
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion)
	s.Must(o.Night())
	s.HasLogs("shop-cron.log", "shop-db.log", "shop-web.log")
	if files := s.Incus.VolumeFiles("default", "shop-web.log"); len(files) != 3 {
		t.Errorf("the log has %v", files)
	}
	if all := fmt.Sprint(o.Repository.Snapshots()); strings.Contains(all, "web.log") || strings.Contains(all, "first words") {
		t.Errorf("the backup has the log: %s", all)
	}
	s.Write("compose.yaml", strings.Replace(ShopFile, "  cron:\n", "  cron:\n    profiles: [off]\n", 1))
	s.MustApply(s.Tag("1.1.0"))
	s.HasLogs("shop-db.log", "shop-web.log")
}

func TestAppsAndInstancesStopAndStart(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]Values{"web": Keeper(Allowed), "nas": Disposable(Nas(Probed)), "web-g0": Web(Values{"replicas": 1})} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := NewWorld(t)
			r := w.App()
			if name == "nas" {
				r = w.Machine()
			}
			r.MustApply(Halted(config))
			r.MustBeSettled(Halted(config))
			w.Rests(name)
			r.MustApply(config)
			r.MustBeSettled(config)
			w.Boots(name)

			broken := With(config, "image", "web/2.0.0-bad")
			r.MustApply(Halted(broken))
			r.MustBeSettled(Halted(broken))
			w.Rests(name)
			Says(t, r.Apply(broken), "Rolled back", BadVersion)
			w.Has(name)
			r.MustNot("refresh", r.Refresh())
			r.MustApply(Halted(broken))
			w.Rests(name)

			good := With(config, "image", "web/1.1.0")
			r.MustApply(good)
			r.MustBeSettled(good)
			w.Boots(w.Incus.Names()...)
		})
	}
}

func TestAStoppedAppRefusesWhatCannotWait(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	config := func(retain bool) Values {
		return With(Keeper(Allowed), "volumes", Values{"data": Values{"path": "/data", "retain": retain}})
	}
	r.MustApply(Halted(config(false)))
	Mentions(t, r.Plan(Halted(config(true))).Diagnostics, "Change refused", "a change of retain can't wait")

	machine := w.Machine()
	machine.MustApply(Halted(Nas(Probed)))
	Mentions(t, machine.Plan(Halted(With(Nas(Probed), "type", "virtual-machine"))).Diagnostics, "Change refused", "a change of type can't wait")
}
