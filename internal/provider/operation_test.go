package provider_test

import (
	"errors"
	"net/http"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// killedAtFirst applies, and kills the provider after its first write to a path. The state stays as it was.
func (r *testResource) killedAtFirst(pattern string, config values) {
	state, private := r.state, r.private
	matches := regexp.MustCompile(pattern).MatchString
	r.incus.Kill(1, func(q incustest.Request) bool { return q.Method != http.MethodGet && matches(q.Path) }, true)
	r.apply(config)
	r.state, r.private = state, private
	r.incus.Revive()
	time.Sleep(2 * time.Minute) // its locks expire
}

// serves fails unless instances run. With an agent, it first lets the deadline of a pause pass.
func (w *world) serves(o *offsite, names ...string) {
	w.t.Helper()
	if o != nil {
		w.pass(restore.DefaultPause + 10*time.Second)
		w.must(o.agents.ThawOverdue(w.t.Context(), theAgent))
	}
	for _, name := range names {
		if raw, _ := w.incus.Instance(name); !raw.Running() {
			w.t.Errorf("%s is %s without another apply", name, raw.Status)
		}
	}
}

func (w *world) hasFrozen() bool {
	return slices.ContainsFunc(w.incus.Instances(), func(i incus.Instance) bool { return i.Status == incus.StatusFrozen })
}

func TestRehearsalKilledAtEachWriteLeavesTheStackServing(t *testing.T) {
	t.Parallel()
	for name, hasAgent := range map[string]bool{"with an agent": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			var o *offsite
			running := func(t *testing.T) *shop {
				s := rehearsingShop(t, "btrfs")
				if hasAgent {
					o = s.runningOffsite(backuptest.NewRepository())
				}
				s.mustApply(s.config)
				return s
			}
			afterEachWrite(t, 37, running, func(s *shop, write int) (over bool) {
				killed := s.killedAt(write, s.tag("2.0.0-bad"))
				s.serves(o, "shop-db", "shop-web")
				s.mustNot("refresh", s.refresh())
				if c := s.plan(s.config); !c.empty(s.testResource) { // the user has undone the change
					s.mustNot("clean up", s.carryOut(c))
				}
				s.holds("1.0.0")
				s.hasNoSandbox()
				return !killed
			})
		})
	}
}

func TestAgentEndsTheFreezeAndTheSandboxOfAKilledRehearsal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := rehearsingShop(t, "btrfs")
		s.configure(values{"lock_timeout": "2m"})
		o := s.runningOffsite(backuptest.NewRepository())
		s.config = backedUp(s.config)
		s.mustApply(s.config)
		s.killedAtFirst("/instances/shop-web/state", s.tag("1.1.0"))
		if !s.hasFrozen() {
			t.Fatal("the rehearsal has frozen nothing")
		}
		s.serves(o, "shop-db", "shop-web")

		s.killedAtFirst("/instances/"+temporary.SandboxName("shop")+"-web/state", s.tag("1.1.0"))
		s.must(o.night())
		for _, name := range s.incus.Names() {
			if temporary.IsInstanceOf("shop", name) {
				t.Errorf("%s is left after the nightly backup", name)
			}
		}
	})
}

func TestApplyEndsAFreezeThatItsAgentDoesNotEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := rehearsingShop(t, "btrfs")
		s.configure(values{"lock_timeout": "2m"})
		s.runningOffsite(backuptest.NewRepository())
		s.mustApply(s.config)
		s.killedAtFirst("/instances/shop-web/state", s.tag("1.1.0"))
		if !s.hasFrozen() {
			t.Fatal("the rehearsal has frozen nothing")
		}
		began := s.clock.Now()
		s.mustNot("refresh", s.refresh())
		if waited := s.clock.Now().Sub(began); waited > 2*restore.DefaultPause {
			t.Errorf("the refresh has waited %s for the agent", waited)
		}
		s.mustApply(s.config)
		s.serves(nil, "shop-db", "shop-web")
		s.holds("1.0.0")
		s.hasNoSandbox()
	})
}

// dueShop returns a stack whose drill is due.
func dueShop(t *testing.T) (*shop, *offsite) {
	s := newShop(t, incustest.WithPool(incustest.DefaultPool, "btrfs"))
	s.configure(values{"lock_timeout": "2m"})
	o := s.runningOffsite(backuptest.NewRepository())
	s.config = backedUp(s.config, "drill_every", "30d")
	s.mustApply(s.config)
	s.must(o.night())
	s.mustNot("refresh", s.refresh())
	s.expect("backup_drill", "due")
	return s, o
}

func TestDrillKilledAtEachWriteLeavesTheStackServing(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, 41, onlyShop(dueShop), func(s *shop, write int) (over bool) {
		killed := s.killedAt(write, s.config)
		s.serves(nil, "shop-db", "shop-web")
		s.mustNot("refresh", s.refresh())
		if c := s.plan(s.config); !c.empty(s.testResource) {
			s.mustNot("apply again", s.carryOut(c))
		}
		s.expect("backup_drill", "passed")
		s.hasNoSandbox()
		return !killed
	})
}

func TestTroubleWithBackupsKeepsNothingDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, o := dueShop(t)
		s.incus.OnStart = func(i incus.Instance) error {
			if i.Config[app.KeyAgent] != "" {
				return errors.New("the NAS is off")
			}
			return nil
		}
		for _, name := range []string{theAgent, "shop-web"} {
			s.must(s.incus.Edit(name, func(i *incus.Instance) { i.Status, i.StatusCode = incus.StatusStopped, 102 }))
		}
		o.mustNot("refresh", o.refresh())
		warns(t, o.apply(o.config), "Agent was not repaired", "the NAS is off")
		o.expect("status", "stopped")
		s.mustNot("refresh", s.refresh())
		s.mustNot("repair", s.apply(s.config))
		s.serves(nil, "shop-web")
		s.expect("backup_drill", "due")

		// The drill fails once, after the rest of its apply.
		s.pass(time.Minute)
		s.mustNot("refresh", s.refresh())
		config := with(s.config, "follow_tags_retry", "today")
		says(t, s.apply(config), "Drill failed", "The rest of this apply is complete")
		s.expect("follow_tags_retry", "today")
		warns(t, s.refresh(), "Last drill failed")
		s.mustBeSettled(config)

		s.incus.OnStart = nil
		o.mustApply(o.config)
		s.must(o.night())
		s.mustNot("refresh", s.refresh())
		warns(t, s.apply(config), "Drill passed")
	})
}

func TestCompleteImportOutlivesAKillAndItsSource(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, 19, importingDiary("/srv/y:/other"), func(d *diary, write int) (over bool) {
		config := importing(d.config)
		if !d.killedAt(write, config) {
			return true
		}
		if _, complete := d.incus.VolumeContent("default", "shop-data"); complete {
			d.folder = "" // the user has deleted the source
		} else {
			d.serves(nil, "shop-web")
		}
		d.mustNot("refresh", d.refresh())
		d.mustApply(config)
		if got, _ := d.incus.VolumeContent("default", "shop-data"); got != "row" {
			d.t.Errorf("the volume has %q", got)
		}
		d.mustBeSettled(config)
		return false
	})
}

func TestPlanAfterAnInterruptedUpdateOfAnAppSaysThatItsDataReturns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newWorld(t).app()
		r.configure(values{"lock_timeout": "2m"})
		r.mustApply(keeper(allowed))
		update := keeper(allowed, values{"image": "web/1.1.0"})
		r.killedAtFirst("/exec", update)

		r.mustNot("refresh", r.refresh())
		r.appliesWith(update, "Interrupted update", "first restores the data", "kept as a restore point")
		r.mustBeSettled(update)
	})
}
