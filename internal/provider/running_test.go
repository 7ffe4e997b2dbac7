package provider_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

func halted(config values) values { return with(config, "running", false) }

// rests fails unless the instances are stopped, and stay so at a reboot.
func (w *world) rests(names ...string) {
	w.t.Helper()
	for _, name := range names {
		if i, there := w.incus.Instance(name); !there || i.Running() || i.Config["boot.autostart"] != "false" {
			w.t.Errorf("%s is %s, with boot.autostart = %q", name, i.Status, i.Config["boot.autostart"])
		}
	}
}

// boots fails unless the instances run, and do so after a reboot.
func (w *world) boots(names ...string) {
	w.t.Helper()
	for _, name := range names {
		if i, _ := w.incus.Instance(name); !i.Running() || i.Config["boot.autostart"] == "false" || i.Config[app.KeyHalted] != "" {
			w.t.Errorf("%s is %s, with %v", name, i.Status, i.Config)
		}
	}
}

var shopServices = []string{"shop-cron", "shop-db", "shop-web"}

func TestAStoppedStackKeepsItsBackupsAndStartsWithAnUpdate(t *testing.T) {
	t.Parallel()
	s, o := backedUpShop(t, backuptest.NewRepository())
	s.identity = nil // as in Terraform 1.11
	hasTitles(t, s.apply(halted(s.config)))
	s.mustBeSettled(halted(s.config))
	s.must(o.night())
	if len(o.repository.Snapshots()) == 0 {
		t.Error("the stopped stack has no backup")
	}
	s.rests(shopServices...)

	broken := s.tag("2.0.0-bad")
	hasTitles(t, s.plan(halted(broken)).diagnostics, "Changes wait for the next start")
	s.mustApply(halted(broken))
	s.mustBeSettled(halted(broken))
	s.expect("services.web.version", "1.0.0")
	s.rests(shopServices...)

	says(t, s.apply(broken), "Rolled back", badVersion)
	s.holds("1.0.0")
	s.mustNot("refresh", s.refresh())
	s.mustApply(halted(s.tag("1.1.0")))
	s.rests(shopServices...)
	s.mustApply(s.tag("1.1.0"))
	s.mustBeSettled(s.tag("1.1.0"))
	s.holds("1.0.0 1.1.0")
	s.boots(shopServices...)
}

func TestAStoppedStackFollowsNoTagAndIsStoppedAgain(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	config := with(s.config, "follow_tags", true)
	s.mustApply(halted(config))
	s.rests(shopServices...)
	s.incus.AddContainerImage(followedServer, "web:1.0.0", app.ImageConfig{Command: []string{"web"}, Layers: []string{"sha256:later"}})
	s.configure(values{}) // a provider process asks for a tag only once
	s.mustBeSettled(halted(config))

	s.edit("shop-db", func(i *incus.Instance) { i.Status = "Running" })
	s.mustNot("refresh", s.refresh())
	s.mustApply(halted(config))
	s.rests(shopServices...)

	start := s.plan(config)
	if step := at(start.planned, "rollout_plan.services.web"); !strings.Contains(step, "the tag has moved") {
		t.Errorf("the start plans %q, and says:\n%s", step, texts(start.diagnostics))
	}
	s.mustNot("destroy", s.destroy())
	s.has()
	s.hasLogs()
}

// hasLogs checks the volumes for logs. None may have a snapshot.
func (w *world) hasLogs(want ...string) {
	w.t.Helper()
	var got []string
	for _, v := range w.incus.Volumes() {
		if strings.HasSuffix(v.Name, ".log") {
			got = append(got, v.Name)
			w.hasSnapshots(v.Name)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.t.Errorf("the logs are %q, want %q", got, want)
	}
}

func TestALogLastsAsLongAsItsServiceAndIsInNoBackup(t *testing.T) {
	t.Parallel()
	s, o := backedUpShop(t, backuptest.NewRepository())
	s.crashes("shop-web", "first words")
	s.mustApply(s.tag("1.1.0"))
	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", badVersion)
	s.must(o.night())
	s.hasLogs("shop-cron.log", "shop-db.log", "shop-web.log")
	if files := s.incus.VolumeFiles("default", "shop-web.log"); len(files) != 3 {
		t.Errorf("the log has %v", files)
	}
	if all := fmt.Sprint(o.repository.Snapshots()); strings.Contains(all, "web.log") || strings.Contains(all, "first words") {
		t.Errorf("the backup has the log: %s", all)
	}
	s.write("compose.yaml", strings.Replace(shopFile, "  cron:\n", "  cron:\n    profiles: [off]\n", 1))
	s.mustApply(s.tag("1.1.0"))
	s.hasLogs("shop-db.log", "shop-web.log")
}

func TestAppsAndInstancesStopAndStart(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]values{"web": keeper(allowed), "nas": nas(probed), "web-g0": web(values{"replicas": 1})} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			r := w.app()
			if name == "nas" {
				r = w.machine()
			}
			r.mustApply(halted(config))
			r.mustBeSettled(halted(config))
			w.rests(name)
			r.mustApply(config)
			r.mustBeSettled(config)
			w.boots(name)

			broken := with(config, "image", "web/2.0.0-bad")
			r.mustApply(halted(broken))
			r.mustBeSettled(halted(broken))
			w.rests(name)
			says(t, r.apply(broken), "Rolled back", badVersion)
			w.has(name)
			r.mustNot("refresh", r.refresh())
			r.mustApply(halted(broken))
			w.rests(name)

			good := with(config, "image", "web/1.1.0")
			r.mustApply(good)
			r.mustBeSettled(good)
			w.boots(w.incus.Names()...)
		})
	}
}

func TestAStoppedAppRefusesWhatCannotWait(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	config := func(retain bool) values {
		return with(keeper(allowed), "volumes", values{"data": values{"path": "/data", "retain": retain}})
	}
	r.mustApply(halted(config(false)))
	mentions(t, r.plan(halted(config(true))).diagnostics, "Change refused", "a change of retain can't wait")

	machine := w.machine()
	machine.mustApply(halted(nas(probed)))
	mentions(t, machine.plan(halted(with(nas(probed), "type", "virtual-machine"))).diagnostics, "Change refused", "a change of type can't wait")
}
