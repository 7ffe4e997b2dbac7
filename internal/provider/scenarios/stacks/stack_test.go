package stacks_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestStackIsCreatedUpdatedRolledBackAndDestroyed(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	Mentions(t, s.Plan(s.Config).Diagnostics, "No health check", "cron: ")
	s.MustApply(s.Config)
	s.Has("shop-cron", "shop-db", "shop-web")
	s.MustBeSettled(s.Config)
	s.Expect("services.web.id", "default/shop-web")
	s.Expect("services.web.address", s.Incus.Address("shop-web"))
	network := At(s.State, "network")
	if n, _ := s.Incus.Network(network); !strings.Contains(n.Config["raw.dnsmasq"], "cname=db,db.incus,shop-db.incus") {
		t.Errorf("the network has %v", n.Config)
	}

	c := s.Plan(s.Tag("1.1.0"))
	c.Expect(t, "rollout_plan.strategy", "recreate")
	c.Expect(t, "rollout_plan.services.web", "replace 1.0.0 → 1.1.0: image")
	Mentions(t, c.Diagnostics, "the update stops cron, web for a restore point", "It leaves db running.")
	s.MustNot("update", s.CarryOut(c))
	s.MustBeSettled(s.Tag("1.1.0"))

	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion, `Stack "shop", service "web"`, "All services run as before the update.")
	s.Holds("1.0.0 1.1.0")
	s.MustBeSettled(s.Tag("1.1.0"))

	s.Must(os.Remove(filepath.Join(s.Folder, "compose.yaml")))
	s.MustNot("refresh without the file", s.Refresh())
	Mentions(t, s.Destroy(), "volume shop-media was kept", "volume shop-db-sockets was kept")
	s.Has()
	if _, there := s.Incus.Network(network); there {
		t.Error("the network is left")
	}

	s.Write("compose.yaml", ShopFile)
	s.TestResource = s.Stack()
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Health check timed out")
	s.Holds("1.0.0 1.1.0")
	s.MustApply(s.Tag("1.1.0"))
	s.Holds("1.0.0 1.1.0 1.1.0")
}

func TestFailedCreationOfAStackLeavesNothing(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	network := At(s.Plan(s.Config).Planned, "network")
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Health check timed out", "set its health in overrides")
	s.Has()
	if _, there := s.Incus.Network(network); there || !s.State.IsNull() || len(s.Incus.Volumes()) > 0 {
		t.Errorf("left: network %t, state %s, volumes %v", there, s.State, s.Incus.Volumes())
	}
}

func TestStackStopsNothingForALimitAPortOrABadChange(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.Incus.ResetRequests()
	Says(t, s.Apply(s.Tag("9.9.9")), "Image not available", "Nothing was changed")
	Says(t, s.Apply(With(s.Config, "variables", Values{"PG": "18"})), "Change refused", "the image has PostgreSQL 18, but the data is from 17. To upgrade")

	edited := strings.Replace(ShopFile, `ports: ["8000:80"]`, "ports: [\"8001:80\"]\n    mem_limit: 1g", 1)
	s.Write("compose.yaml", edited)
	c := s.Plan(s.Config)
	c.Expect(t, "rollout_plan.services.web", "update in place: mem_limit, ports")
	s.Write("compose.yaml", ShopFile)
	Says(t, s.CarryOut(c), "Plan is stale", "its files have changed")
	s.Write("compose.yaml", edited)
	s.MustApply(s.Config)
	s.MustBeSettled(s.Config)
	if acl, _ := s.Incus.ACL(At(s.State, "network")); len(acl.Ingress) != 2 || slices.ContainsFunc(s.Incus.Requests(), StopsAnInstance) {
		t.Errorf("an instance was stopped, or the rules are wrong: %v", acl.Ingress)
	}

	other := Values{"name": "other", "files": s.Config["files"]}
	Says(t, s.Stack().Apply(other), "Change refused", "8001", "shop-web")
	Says(t, s.Stack().Apply(s.Config), "Name in use", "terraform import")
}

func TestSecretsOfAStackAreOnlyInItsInstances(t *testing.T) {
	t.Parallel()
	hashes := map[string]bool{}
	for _, secret := range []string{`canary "1" $x`, "canary2"} {
		s := NewShop(t)
		s.Write("compose.yaml", strings.Replace(ShopFile, "entrypoint: /cron.sh", "entrypoint: /cron.sh ${PASSWORD}\n    env_file: cron.env", 1))
		s.Write("cron.env", "TOKEN=canary3")
		config := With(With(s.Config, "secrets_wo", Values{"PASSWORD": secret}), "secrets_wo_version", 1)
		c := s.Plan(config)
		s.MustNot("apply", s.CarryOut(c))
		s.MustBeSettled(config)
		web, _ := s.Incus.Instance("shop-web")
		cron, _ := s.Incus.Instance("shop-cron")
		if web.Config["environment.DATABASE"] != "db:"+secret || !strings.Contains(cron.Config["oci.entrypoint"], "canary") {
			t.Errorf("the secret has not arrived: %v\n%v", web.Config, cron.Config)
		}
		if kept := fmt.Sprint(c.Planned, s.State, string(c.Private), string(s.Private), Texts(c.Diagnostics)); strings.Contains(kept, "canary") {
			t.Errorf("a secret is in %s", kept)
		}
		hashes[web.Config[app.KeySpec]+cron.Config[app.KeySpec]+At(s.State, "digest")] = true
		c = s.Plan(With(config, "secrets_wo_version", 2))
		c.Expect(t, "rollout_plan.services.web", "replace: secrets_wo_version")
		c.Expect(t, "rollout_plan.services.db", "no db")
		if strings.Contains(Texts(c.Diagnostics), "outside Terraform") {
			t.Errorf("a secret counts as a manual change: %s", Texts(c.Diagnostics))
		}

		s.Write("compose.yaml", strings.Replace(ShopFile, "[CMD, healthy]", `[CMD, healthy, "${PASSWORD}"]`, 1))
		s.Incus.OnConsole = func(string) string { return "wrong password " + secret }
		failed := s.Apply(With(config, "variables", Values{"TAG": "2.0.0-bad"}))
		if Says(t, failed, "Rolled back", `command "healthcheck"`, "wrong password ${PASSWORD}"); strings.Contains(Texts(failed), "canary") {
			t.Errorf("a secret is in %s", Texts(failed))
		}
	}
	if len(hashes) != 1 {
		t.Errorf("a hash depends on the secret: %v", hashes)
	}
}

func TestStackRollsBackAChangedHealthCheckAndARotatedSecret(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	exec := s.Incus.OnExec
	s.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if slices.Contains(c.Command, "wrong") {
			return incus.ExecResult{ExitCode: 1}, nil
		}
		c.Command = c.Command[:1]
		return exec(ctx, c)
	}
	secret := func(password string, version int) Values {
		return With(With(s.Config, "secrets_wo", Values{"PASSWORD": password}), "secrets_wo_version", version)
	}
	check := func(argument string) {
		s.Write("compose.yaml", strings.Replace(ShopFile, "[CMD, healthy]", "[CMD, healthy, "+argument+"]", 1))
	}
	check(`"${PASSWORD}"`)
	s.MustApply(secret("right", 1))
	Says(t, s.Apply(secret("wrong", 2)), "Rolled back", BadVersion)

	check("wrong")
	s.Plan(secret("right", 1)).Expect(t, "rollout_plan.services.web", "replace: healthcheck")
	Says(t, s.Apply(secret("right", 1)), "Rolled back", BadVersion)
	s.Holds("1.0.0")
}

func TestStackWaitsWhileIncusCleansUpAfterAServiceThatEnded(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Incus.FailNth(1, incustest.To("PATCH", "/1.0/instances/shop-cron"), 500, `Instance is busy running a "stop" operation`)
	s.MustApply(s.Config)
}

func TestRenamedServiceKeepsItsVolumeAndIsRolledBack(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	start := s.Incus.OnStart
	s.Incus.OnStart = func(i incus.Instance) error {
		if other, _ := s.Incus.Instance("shop-db"); i.Name == "shop-database" && other.Running() {
			t.Error("two databases run on one volume")
		}
		return start(i)
	}
	renamed := strings.NewReplacer("  db:\n", "  database:\n", "[db]", "[database]").Replace(ShopFile)
	s.Write("compose.yaml", renamed)
	Mentions(t, s.Plan(s.Config).Diagnostics, "no service mounts volume shop-db-sockets any more. It is kept")
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion)
	s.Has("shop-cron", "shop-db", "shop-web")
	s.Holds("1.0.0")
	s.Write("compose.yaml", ShopFile)
	s.MustBeSettled(s.Config)
	s.Write("compose.yaml", renamed)
	s.MustApply(s.Config)
	s.Has("shop-cron", "shop-database", "shop-web")
	s.Holds("1.0.0")
	s.MustBeSettled(s.Config)
}

func TestPortMovesToARenamedServiceAndAServiceIsRemoved(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	publishes := func(name string) {
		t.Helper()
		if i, _ := s.Incus.Instance(name); !strings.Contains(fmt.Sprint(i.Devices), app.PortDevicePrefix) {
			t.Errorf("%s publishes no port: %v", name, i.Devices)
		}
	}
	renamed := strings.Replace(ShopFile, "  web:\n", "  site:\n", 1)
	s.Write("compose.yaml", renamed)
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion)
	publishes("shop-web")
	s.MustApply(s.Config)
	publishes("shop-site")

	s.Incus.ResetRequests()
	config := With(s.Config, "overrides", Values{"cron": Values{"skip": true}})
	s.MustApply(config)
	s.Has("shop-db", "shop-site")
	s.MustBeSettled(config)
	if slices.ContainsFunc(s.Incus.Requests(), func(r incustest.Request) bool { return StopsAnInstance(r) && !strings.Contains(r.Path, "cron") }) {
		t.Error("removing a service has stopped another one")
	}
}

func TestUnknownValuesOfAStackPlanNoDestroy(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	for _, name := range []string{"name", "files", "variables", "overrides", "uplink", "rollout"} {
		c := s.Plan(With(s.Config, name, Later{}))
		if s.MustNot("plan", c.Diagnostics); c.Replace {
			t.Errorf("an unknown %s forces a new resource", name)
		}
		if name == "uplink" || name == "rollout" { // they can't change which services there are
			c.Expect(t, "services.db.id", "default/shop-db")
		} else {
			c.Expect(t, "services", "?")
		}
	}
}

func TestStackRepairsDriftAndIsImported(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.Must(s.Incus.Edit("shop-web", func(i *incus.Instance) { i.Config["limits.memory"] = "1GiB" }))
	s.MustNot("refresh", s.Refresh())
	s.Expect("services.web.status", "drifted")
	s.MustApply(s.Config)
	s.Incus.Remove("shop-db")
	s.MustNot("refresh", s.Refresh())
	s.Expect("services.db.status", "missing")
	s.MustApply(s.Config)
	s.Holds("1.0.0")
	s.MustBeSettled(s.Config)

	imported := s.Stack()
	s.MustNot("import", imported.ImportBy("shop", nil))
	imported.MustBeSettled(s.Config)
	Says(t, s.Stack().ImportBy("other", nil), "No such stack")

	s.Incus.ResetRequests()
	s.MustBeSettled(s.Config)
	t.Logf("%d requests", len(s.Incus.Requests()))
	if requests := s.Incus.Requests(); len(requests) > 20 {
		t.Errorf("a plan without changes took %d requests: %v", len(requests), requests)
	}
}

func TestServiceThatEndsRunsInEachUpdate(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", strings.Replace(ShopFile, "    depends_on: [db]\n",
		"    depends_on: {job: {condition: service_completed_successfully}}\n  job: {image: 'registry.example.net/web:1.0.0'}\n", 1))
	runs, log := 0, LxcStarted+LxcStopped
	s.Incus.OnLog = func(string) string { return log }
	start := s.Incus.OnStart
	s.Incus.OnStart = func(i incus.Instance) error {
		if i.Name == "shop-job" {
			runs++
			s.Incus.Meanwhile(1, incustest.To("GET", "/1.0/instances/shop-job"), func(context.Context) bool { s.Incus.Crash("shop-job"); return true })
		}
		return start(i)
	}
	s.MustApply(s.Config)
	s.MustBeSettled(s.Config)
	s.Expect("services.job.status", "completed")
	s.MustApply(s.Tag("1.1.0"))
	if s.MustBeSettled(s.Tag("1.1.0")); runs != 2 {
		t.Errorf("the job ran %d times", runs)
	}
	log = LxcStopped
	Says(t, s.Apply(s.Config), "Rolled back", "shop-job ended on a failed start")
	log = LxcStarted + "lxc a 1 INFO     error - Child <7> ended on error (3)\n" + LxcStopped
	failed := s.Apply(s.Config)
	Says(t, failed, "Rolled back", "shop-job ended on error (3)")
	if strings.Contains(Texts(failed), "may not be healthy") {
		t.Errorf("the old job has completed, but:\n%s", Texts(failed))
	}
	s.Holds("1.0.0 1.1.0")
	s.MustBeSettled(s.Tag("1.1.0"))
}

func TestRefreshesOfOneCommandShareTheListOfVolumes(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.NextCommand()
	s.OneCommand = true
	s.Incus.ResetRequests()
	s.MustBeSettled(s.Config)
	s.MustBeSettled(s.Config)
	if lists := s.Incus.Count(incustest.To("GET", "/1.0/storage-pools/default/volumes/custom")); lists != 1 {
		t.Errorf("the volumes were listed %d times", lists)
	}
}

func TestStackReturnsToARestorePoint(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.MustApply(s.Tag("1.1.0"))
	var point string
	var points []tftypes.Value
	s.Must(Fields(s.State)["restore_points"].As(&points))
	s.Must(points[0].As(&point))
	Says(t, s.Apply(With(s.Config, "restore_point", "shop-g9")), "Change refused", "shop-g9")
	back := With(s.Config, "restore_point", point)
	s.MustApply(back)
	s.Holds("1.0.0 1.0.0")
	s.MustBeSettled(back)

	s.MustApply(s.Tag("1.1.0"))
	s.TestResource = s.Stack()
	s.MustNot("import", s.ImportBy("shop", nil))
	s.MustNot("refresh", s.Refresh())
	forgotten := With(s.Tag("1.1.0"), "restore_point", point)
	Mentions(t, s.Plan(forgotten).Diagnostics, "is only recorded")
	s.MustApply(forgotten)
	s.Holds("1.0.0 1.0.0 1.1.0")
}

func TestStackFollowsTagsWithAllServicesOfAnImage(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	push := func(version string) string {
		labels := map[string]string{"org.opencontainers.image.version": version}
		_, digest := s.Incus.AddContainerImage(FollowedServer, "web:latest", app.ImageConfig{Labels: labels})
		s.Configure(Values{})
		return digest
	}
	push("1.0.0")
	config := With(s.Tag("latest"), "follow_tags", true)
	s.MustApply(config)
	digest := push("1.1.0")
	s.MustNot("refresh", s.Refresh())
	c := s.Plan(config)
	c.Expect(t, "services.cron.digest", digest)
	c.Expect(t, "services.web.digest", digest)
	s.MustNot("update", s.CarryOut(c))
	s.MustBeSettled(config)

	push("1.2.0-bad")
	s.MustNot("refresh", s.Refresh())
	Says(t, s.Apply(config), "Rolled back", BadVersion, "is not tried again")
	s.MustBeSettled(config)
	push("2.0.0")
	s.MustBeSettled(config)
	Mentions(t, s.Plan(config).Diagnostics, "Update held back", "another major version")
	s.MustApply(With(config, "overrides", Values{"web": Values{"version": "2.0.0"}, "cron": Values{"version": "2.0.0"}}))
	s.Holds("1.0.0 1.1.0 2.0.0")
}

// TestStackConvergesAfterAKilledApply kills the provider after each write of a creation, of a good update, and of one that is rolled back.
func TestStackConvergesAfterAKilledApply(t *testing.T) {
	t.Parallel()
	for _, to := range []string{"1.0.0", "1.1.0", "2.0.0-bad"} {
		t.Run("to "+to, func(t *testing.T) {
			setUp := RunningShop
			if to == "1.0.0" {
				setUp = func(t *testing.T) *Shop { return NewShop(t) }
			}
			AfterEachWrite(t, 37, setUp, func(s *Shop, write int) bool { return stackConverges(s, to, write) })
		})
	}
}

// stackConverges returns true if the apply needs fewer writes than step.
func stackConverges(s *Shop, to string, step int) (over bool) {
	t := s.T
	before, private := s.State, s.Private
	s.Incus.ResetRequests()
	writes := func(r incustest.Request) bool { return ChangesObjects(r) && !strings.HasSuffix(r.Path, "/exec") }
	s.Incus.Kill(step, writes, true)
	s.Apply(s.Tag(to))
	if len(slices.DeleteFunc(s.Incus.Requests(), func(r incustest.Request) bool { return !writes(r) })) < step {
		return true
	}
	s.State, s.Private = before, private
	s.Incus.Revive()
	if !before.IsNull() {
		s.MustNot("refresh", s.Refresh())
	}
	then := s.Config
	if to == "1.1.0" && step%2 == 1 {
		then = s.Tag(to)
	}
	diagnostics := s.Apply(then)
	if before.IsNull() && strings.Contains(Texts(diagnostics), "terraform import") { // the creation was complete
		s.MustNot("import", s.ImportBy("shop", nil))
		s.MustNot("refresh", s.Refresh())
		diagnostics = s.Apply(then)
	}
	s.MustNot("the next apply", diagnostics)
	points := Fields(s.State)["restore_points"]
	if s.MustBeSettled(then); !points.Equal(Fields(s.State)["restore_points"]) {
		t.Errorf("the apply has saved the restore points %s, but a refresh finds %s", points, Fields(s.State)["restore_points"])
	}
	s.Has("shop-cron", "shop-db", "shop-web")
	data, _ := s.Incus.VolumeContent("default", "shop-db")
	data = strings.TrimSpace(data)
	if s.Holds(data); strings.Contains(data, "bad") || strings.Count(data, "1.1.0") > 1 || !strings.HasSuffix(data, At(s.State, "services.web.version")) {
		t.Errorf("web runs %s on the data %q", At(s.State, "services.web.version"), data)
	}
	return false
}

func TestPortsOfAStackOpenOnlyAfterTheGate(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string][2]string{
		"the service is replaced": {"${TAG:-1.0.0}", "1.1.0"},
		"the service stays":       {"    volumes: [db:/data]\n", "    volumes: [db:/data]\n    environment: {A: b}\n"},
	} {
		t.Run(name, func(t *testing.T) {
			s := RunningShop(t)
			leadsTo := func() string { return s.Incus.PortLeadsTo("", "tcp", incustest.HostAddress, 8000) }
			var started, checked atomic.Bool
			s.Incus.OnStart = func(i incus.Instance) error {
				started.CompareAndSwap(false, i.Name == "shop-web")
				return nil
			}
			s.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
				if c.Instance == "shop-web" && c.Command[0] == "healthy" && started.Load() && !checked.Swap(true) && leadsTo() != "" {
					t.Error("the port is open before the first health check")
				}
				return incus.ExecResult{}, nil
			}
			s.Write("compose.yaml", strings.ReplaceAll(ShopFile, edit[0], edit[1]))
			if s.MustApply(s.Config); !checked.Load() || leadsTo() != "shop-web" {
				t.Errorf("checked: %t; the port routes to %q", checked.Load(), leadsTo())
			}
		})
	}
}
