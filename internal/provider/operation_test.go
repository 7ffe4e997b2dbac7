package provider_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestRehearsalKilledAtEachWriteLeavesTheStackServing(t *testing.T) {
	t.Parallel()
	for name, hasAgent := range map[string]bool{"with an agent": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			var o *Offsite
			running := func(t *testing.T) *Shop {
				s := RehearsingShop(t, "btrfs")
				if hasAgent {
					o = s.RunningOffsite(backuptest.NewRepository())
				}
				s.MustApply(s.Config)
				return s
			}
			AfterEachWrite(t, 37, running, func(s *Shop, write int) (over bool) {
				killed := s.KilledAt(write, s.Tag("2.0.0-bad"))
				s.Serves(o, "shop-db", "shop-web")
				s.MustNot("refresh", s.Refresh())
				if c := s.Plan(s.Config); !c.Empty(s.TestResource) { // the user has undone the change
					s.MustNot("clean up", s.CarryOut(c))
				}
				s.Holds("1.0.0")
				s.HasNoSandbox()
				return !killed
			})
		})
	}
}

func TestAgentEndsTheFreezeAndTheSandboxOfAKilledRehearsal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := RehearsingShop(t, "btrfs")
		s.Configure(Values{"lock_timeout": "2m"})
		o := s.RunningOffsite(backuptest.NewRepository())
		s.Config = BackedUp(s.Config)
		s.MustApply(s.Config)
		s.KilledAtFirst("/instances/shop-web/state", s.Tag("1.1.0"))
		if !s.HasFrozen() {
			t.Fatal("the rehearsal has frozen nothing")
		}
		s.Serves(o, "shop-db", "shop-web")

		s.KilledAtFirst("/instances/"+temporary.SandboxName("shop")+"-web/state", s.Tag("1.1.0"))
		s.Must(o.Night())
		for _, name := range s.Incus.Names() {
			if temporary.IsInstanceOf("shop", name) {
				t.Errorf("%s is left after the nightly backup", name)
			}
		}
	})
}

func TestApplyEndsAFreezeThatItsAgentDoesNotEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := RehearsingShop(t, "btrfs")
		s.Configure(Values{"lock_timeout": "2m"})
		s.RunningOffsite(backuptest.NewRepository())
		s.MustApply(s.Config)
		s.KilledAtFirst("/instances/shop-web/state", s.Tag("1.1.0"))
		if !s.HasFrozen() {
			t.Fatal("the rehearsal has frozen nothing")
		}
		began := s.Clock.Now()
		s.MustNot("refresh", s.Refresh())
		if waited := s.Clock.Now().Sub(began); waited > 2*restore.DefaultPause {
			t.Errorf("the refresh has waited %s for the agent", waited)
		}
		s.MustApply(s.Config)
		s.Serves(nil, "shop-db", "shop-web")
		s.Holds("1.0.0")
		s.HasNoSandbox()
	})
}

// dueShop returns a stack whose drill is due.
func dueShop(t *testing.T) (*Shop, *Offsite) {
	s := NewShop(t, incustest.WithPool(incustest.DefaultPool, "btrfs"))
	s.Configure(Values{"lock_timeout": "2m"})
	o := s.RunningOffsite(backuptest.NewRepository())
	s.Config = BackedUp(s.Config, "drill_every", "30d")
	s.MustApply(s.Config)
	s.Must(o.Night())
	s.MustNot("refresh", s.Refresh())
	s.Expect("backup_drill", "due")
	return s, o
}

func TestDrillKilledAtEachWriteLeavesTheStackServing(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, 41, OnlyShop(dueShop), func(s *Shop, write int) (over bool) {
		killed := s.KilledAt(write, s.Config)
		s.Serves(nil, "shop-db", "shop-web")
		s.MustNot("refresh", s.Refresh())
		if c := s.Plan(s.Config); !c.Empty(s.TestResource) {
			s.MustNot("apply again", s.CarryOut(c))
		}
		s.Expect("backup_drill", "passed")
		s.HasNoSandbox()
		return !killed
	})
}

func TestTroubleWithBackupsKeepsNothingDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, o := dueShop(t)
		s.Incus.OnStart = func(i incus.Instance) error {
			if i.Config[app.KeyAgent] != "" {
				return errors.New("the NAS is off")
			}
			return nil
		}
		for _, name := range []string{TheAgent, "shop-web"} {
			s.Must(s.Incus.Edit(name, func(i *incus.Instance) { i.Status, i.StatusCode = incus.StatusStopped, 102 }))
		}
		o.MustNot("refresh", o.Refresh())
		Warns(t, o.Apply(o.Config), "Agent was not repaired", "the NAS is off")
		o.Expect("status", "stopped")
		s.MustNot("refresh", s.Refresh())
		s.MustNot("repair", s.Apply(s.Config))
		s.Serves(nil, "shop-web")
		s.Expect("backup_drill", "due")

		// The drill fails once, after the rest of its apply.
		s.Pass(time.Minute)
		s.MustNot("refresh", s.Refresh())
		config := With(s.Config, "follow_tags_retry", "today")
		Says(t, s.Apply(config), "Drill failed", "The rest of this apply is complete")
		s.Expect("follow_tags_retry", "today")
		Warns(t, s.Refresh(), "Last drill failed")
		s.MustBeSettled(config)

		s.Incus.OnStart = nil
		o.MustApply(o.Config)
		s.Must(o.Night())
		s.MustNot("refresh", s.Refresh())
		Warns(t, s.Apply(config), "Drill passed")
	})
}

func TestCompleteImportOutlivesAKillAndItsSource(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, 19, ImportingDiary("/srv/y:/other"), func(d *Diary, write int) (over bool) {
		config := Importing(d.Config)
		if !d.KilledAt(write, config) {
			return true
		}
		if _, complete := d.Incus.VolumeContent("default", "shop-data"); complete {
			d.Folder = "" // the user has deleted the source
		} else {
			d.Serves(nil, "shop-web")
		}
		d.MustNot("refresh", d.Refresh())
		d.MustApply(config)
		if got, _ := d.Incus.VolumeContent("default", "shop-data"); got != "row" {
			d.T.Errorf("the volume has %q", got)
		}
		d.MustBeSettled(config)
		return false
	})
}

func TestPlanAfterAnInterruptedUpdateOfAnAppSaysThatItsDataReturns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := NewWorld(t).App()
		r.Configure(Values{"lock_timeout": "2m"})
		r.MustApply(Keeper(Allowed))
		update := Keeper(Allowed, Values{"image": "web/1.1.0"})
		r.KilledAtFirst("/exec", update)

		r.MustNot("refresh", r.Refresh())
		r.AppliesWith(update, "Interrupted update", "first restores the data", "kept as a restore point")
		r.MustBeSettled(update)
	})
}
