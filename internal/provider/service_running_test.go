package provider_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

func overriding(config values, service string, override values) values {
	return with(config, "overrides", values{service: override})
}

func withoutCron(config values) values { return overriding(config, "cron", values{"running": false}) }

func TestAServiceStaysStoppedThroughUpdatesRollbacksAndBackups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, staysStopped)
}

func staysStopped(t *testing.T) {
	t.Helper()
	s, o := backedUpShop(t, backuptest.NewRepository())
	hasTitles(t, s.apply(withoutCron(s.config)))
	onStart := s.incus.OnStart
	s.incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyService] == "cron" {
			t.Errorf("%s starts", i.Name)
		}
		return onStart(i)
	}
	s.mustBeSettled(withoutCron(s.config))
	s.must(o.night())
	s.must(s.incus.Reboot())

	next := withoutCron(with(s.tag("1.1.0"), "rollout", with(s.config["rollout"].(values), "rehearse", true)))
	warns(t, s.plan(next).diagnostics, "Changes wait for the next start", "cron")
	warns(t, s.plan(next).diagnostics, "Sandbox differs", "the stopped service cron")
	s.mustApply(next)
	s.mustBeSettled(next)
	says(t, s.apply(withoutCron(s.tag("2.0.0-bad"))), "Rolled back", badVersion)
	s.killedAtFirst("/volumes/.*/snapshots", withoutCron(s.config))
	s.pass(2 * time.Minute)
	s.mustNot("refresh", s.refresh())
	s.mustApply(next)
	s.rests("shop-cron")
	s.boots("shop-db", "shop-web")
	s.expect("services.cron.version", "1.0.0")

	s.incus.OnStart = onStart
	s.mustApply(s.tag("1.1.0"))
	s.mustBeSettled(s.tag("1.1.0"))
	s.boots(shopServices...)
	s.expect("services.cron.version", "1.1.0")
}

func TestAStoppedServiceIsCreatedAndStoppedAgain(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	config := withoutCron(s.config)
	warns(t, s.plan(config).diagnostics, "Stopped service runs for a moment")
	s.mustApply(config)
	applied := s.state
	s.mustBeSettled(config)
	if !s.state.Equal(applied) {
		differences, _ := applied.Diff(s.state)
		t.Errorf("a refresh has changed the state: %v", differences)
	}
	s.rests("shop-cron")

	s.setStatus("shop-cron", "Running")
	s.mustNot("refresh", s.refresh())
	s.mustApply(config)
	s.rests("shop-cron")
}

func (w *world) watchOf(instance string) launcher.Watch {
	return launcher.ParseWatch(w.configOf(instance)[launcher.WatchKey])
}

func TestOnUnhealthyNeedsNoRestartAndSparesACandidate(t *testing.T) {
	t.Parallel()
	s := runningShop(t)
	s.incus.OnStart = func(i incus.Instance) error {
		if launcher.ParseWatch(i.Config[launcher.WatchKey]).Restart != 0 && i.Config[app.KeyPhase] == string(app.Candidate) {
			t.Errorf("%s could restart itself behind its health gate", i.Name)
		}
		return nil
	}
	healing := func(config values) values { return overriding(config, "web", values{"on_unhealthy": "restart"}) }

	for _, config := range []values{healing(s.config), s.config, healing(s.tag("1.1.0"))} {
		before, _ := s.incus.Instance("shop-web")
		s.mustApply(config)
		s.mustBeSettled(config)
		if restarts := s.watchOf("shop-web").Restart != 0; restarts != (config["overrides"] != nil) || s.watchOf("shop-db").Restart != 0 {
			t.Errorf("with %v, the service has %+v", config["overrides"], s.watchOf("shop-web"))
		}
		if after, _ := s.incus.Instance("shop-web"); config["variables"] == nil && !after.LastUsedAt.Equal(before.LastUsedAt) {
			t.Error("the argument has restarted the service")
		}
	}
	warns(t, s.plan(overriding(s.tag("1.1.0"), "cron", values{"on_unhealthy": "restart"})).diagnostics, "Not restarted if unhealthy", "shop-cron")
}

func TestTheTagOfACheckHasNoSecret(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write("compose.yaml", strings.Replace(shopFile, "[CMD, healthy]", `[CMD, healthy, "${PASSWORD}"]`, 1))
	s.mustApply(with(with(s.config, "secrets_wo", values{"PASSWORD": "canary-password"}), "secrets_wo_version", 1))
	if tag := s.configOf("shop-web")[launcher.WatchKey]; tag == "" || strings.Contains(tag, "canary") {
		t.Errorf("the tag is %q", tag)
	}
}

func TestAChangeOfReplicasRestartsNoNameServer(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write("compose.yaml", `services:
  web:
    image: registry.example.net/web:1.0.0
    healthcheck: {test: [CMD, healthy]}
    deploy: {replicas: "${N}", update_config: {order: start-first}}
`)
	var first map[string]string
	for _, replicas := range []string{"2", "5", "1", "3"} {
		s.mustApply(with(s.config, "variables", values{"N": replicas}))
		bridge := s.bridgeOf(s.instanceOf("web")).Config
		if first == nil {
			first = bridge
		}
		for key, value := range bridge {
			if !strings.HasPrefix(key, "user.") && value != first[key] {
				t.Errorf("with %s replicas, %s changes from %q to %q", replicas, key, first[key], value)
			}
		}
	}
}

func TestOnlyAnUnprivilegedServiceMayWriteToItsLog(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.mustApply(overriding(s.config, "cron", values{"config": values{"security.privileged": "true"}}))
	for name, want := range map[string]string{"shop-cron": "true", "shop-web": ""} {
		if i, _ := s.incus.Instance(name); i.Devices[app.LogDevice] == nil || i.Devices[app.LogDevice]["readonly"] != want {
			t.Errorf("the log of %s is %v", name, i.Devices[app.LogDevice])
		}
	}
}

func TestAnInstanceThatAnEvacuationMovesIsNeverShownAsReady(t *testing.T) {
	t.Parallel()
	s := newShop(t, homeCluster...)
	s.mustApply(s.config)
	s.app().mustApply(counted(1, values{"image": "registry.example.net/web:1.0.0"}))

	for _, i := range s.incus.Instances() {
		settings, _ := launcher.Parse(i.Config[launcher.Key])
		if isApp := i.Config[app.KeyApp] == "web"; settings.HidesReady != isApp {
			t.Errorf("%s hides that it is ready: %t", i.Name, settings.HidesReady)
		}
	}
}

func TestARollingUpdateSaysThatItHasCutRequestsOff(t *testing.T) {
	t.Parallel()
	s := newSwarm(t)
	s.mustApply(s.config)
	s.incus.OpenRequests = 2
	warns(t, s.apply(with(s.tag("1.1.0"), "rollout", values{"drain_timeout": "45s"})), "Connections cut off", "of 45s", "open connections (2)")
}

func TestAServiceIsUpdatedWhileItsDependencyStaysStopped(t *testing.T) {
	t.Parallel()
	s := runningShop(t)
	s.mustApply(overriding(s.tag("1.1.0"), "db", values{"running": false}))
	s.rests("shop-db")
	s.boots("shop-web")
}
