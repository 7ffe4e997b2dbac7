package stacks_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func withoutCron(config Values) Values { return Overriding(config, "cron", Values{"running": false}) }

func TestAServiceStaysStoppedThroughUpdatesRollbacksAndBackups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, staysStopped)
}

func staysStopped(t *testing.T) {
	t.Helper()
	s, o := BackedUpShop(t, backuptest.NewRepository())
	HasTitles(t, s.Apply(withoutCron(s.Config)))
	onStart := s.Incus.OnStart
	s.Incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyService] == "cron" {
			t.Errorf("%s starts", i.Name)
		}
		return onStart(i)
	}
	s.MustBeSettled(withoutCron(s.Config))
	s.Must(o.Night())
	s.Must(s.Incus.Reboot())

	next := withoutCron(With(s.Tag("1.1.0"), "rollout", With(s.Config["rollout"].(Values), "rehearse", true)))
	Warns(t, s.Plan(next).Diagnostics, "Changes wait for the next start", "cron")
	Warns(t, s.Plan(next).Diagnostics, "Sandbox differs", "the stopped service cron")
	s.MustApply(next)
	s.MustBeSettled(next)
	Says(t, s.Apply(withoutCron(s.Tag("2.0.0-bad"))), "Rolled back", BadVersion)
	s.KilledAtFirst("/volumes/.*/snapshots", withoutCron(s.Config))
	s.Pass(2 * time.Minute)
	s.MustNot("refresh", s.Refresh())
	s.MustApply(next)
	s.Rests("shop-cron")
	s.Boots("shop-db", "shop-web")
	s.Expect("services.cron.version", "1.0.0")

	s.Incus.OnStart = onStart
	s.MustApply(s.Tag("1.1.0"))
	s.MustBeSettled(s.Tag("1.1.0"))
	s.Boots(ShopServices...)
	s.Expect("services.cron.version", "1.1.0")
}

func TestAStoppedServiceIsCreatedAndStoppedAgain(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	config := withoutCron(s.Config)
	Warns(t, s.Plan(config).Diagnostics, "Stopped service runs for a moment")
	s.MustApply(config)
	applied := s.State
	s.MustBeSettled(config)
	if !s.State.Equal(applied) {
		differences, _ := applied.Diff(s.State)
		t.Errorf("a refresh has changed the state: %v", differences)
	}
	s.Rests("shop-cron")

	s.SetStatus("shop-cron", "Running")
	s.MustNot("refresh", s.Refresh())
	s.MustApply(config)
	s.Rests("shop-cron")
}

func TestOnUnhealthyNeedsNoRestartAndSparesACandidate(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.Incus.OnStart = func(i incus.Instance) error {
		if launcher.ParseWatch(i.Config[launcher.WatchKey]).RestartTimeout != 0 && i.Config[app.KeyPhase] == string(app.Candidate) {
			t.Errorf("%s could restart itself behind its health gate", i.Name)
		}
		return nil
	}
	healing := func(config Values) Values { return Overriding(config, "web", Values{"on_unhealthy": "restart"}) }

	for _, config := range []Values{healing(s.Config), s.Config, healing(s.Tag("1.1.0"))} {
		before, _ := s.Incus.Instance("shop-web")
		s.MustApply(config)
		s.MustBeSettled(config)
		if restarts := s.WatchOf("shop-web").RestartTimeout != 0; restarts != (config["overrides"] != nil) || s.WatchOf("shop-db").RestartTimeout != 0 {
			t.Errorf("with %v, the service has %+v", config["overrides"], s.WatchOf("shop-web"))
		}
		if after, _ := s.Incus.Instance("shop-web"); config["variables"] == nil && !after.LastUsedAt.Equal(before.LastUsedAt) {
			t.Error("the argument has restarted the service")
		}
	}
	Warns(t, s.Plan(Overriding(s.Tag("1.1.0"), "cron", Values{"on_unhealthy": "restart"})).Diagnostics, "Not restarted if unhealthy", "shop-cron")
}

func TestTheTagOfACheckHasNoSecret(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", strings.Replace(ShopFile, "[CMD, healthy]", `[CMD, healthy, "${PASSWORD}"]`, 1))
	s.MustApply(With(With(s.Config, "secrets_wo", Values{"PASSWORD": "canary-password"}), "secrets_wo_version", 1))
	if tag := s.ConfigOf("shop-web")[launcher.WatchKey]; tag == "" || strings.Contains(tag, "canary") {
		t.Errorf("the tag is %q", tag)
	}
}

func TestAChangeOfReplicasRestartsNoNameServer(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", `services:
  web:
    image: registry.example.net/web:1.0.0
    healthcheck: {test: [CMD, healthy]}
    deploy: {replicas: "${N}", update_config: {order: start-first}}
`)
	var first map[string]string
	for _, replicas := range []string{"2", "5", "1", "3"} {
		s.MustApply(With(s.Config, "variables", Values{"N": replicas}))
		bridge := s.BridgeOf(s.InstanceOf("web")).Config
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
	s := NewShop(t)
	s.MustApply(Overriding(s.Config, "cron", Values{"config": Values{"security.privileged": "true"}}))
	for name, want := range map[string]string{"shop-cron": "true", "shop-web": ""} {
		if i, _ := s.Incus.Instance(name); i.Devices[app.LogDevice] == nil || i.Devices[app.LogDevice]["readonly"] != want {
			t.Errorf("the log of %s is %v", name, i.Devices[app.LogDevice])
		}
	}
}

func TestAnInstanceThatAnEvacuationMovesIsNeverShownAsReady(t *testing.T) {
	t.Parallel()
	s := NewShop(t, HomeCluster...)
	s.MustApply(s.Config)
	s.App().MustApply(Counted(1, Values{"image": "registry.example.net/web:1.0.0"}))

	for _, i := range s.Incus.Instances() {
		settings, _ := launcher.Parse(i.Config[launcher.Key])
		if isApp := i.Config[app.KeyApp] == "web"; settings.HidesReady != isApp {
			t.Errorf("%s hides that it is ready: %t", i.Name, settings.HidesReady)
		}
	}
}

func TestARollingUpdateSaysThatItHasCutRequestsOff(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t)
	s.MustApply(s.Config)
	s.Incus.OpenRequests = 2
	Warns(t, s.Apply(With(s.Tag("1.1.0"), "rollout", Values{"drain_timeout": "45s"})), "Connections cut off", "of 45s", "open connections (2)")
}

func TestAServiceIsUpdatedWhileItsDependencyStaysStopped(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.MustApply(Overriding(s.Tag("1.1.0"), "db", Values{"running": false}))
	s.Rests("shop-db")
	s.Boots("shop-web")
}
