package provider_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// shopOnM2 returns a stack that runs on the second of three nodes.
func shopOnM2(t *testing.T) *shop {
	t.Helper()
	s := newShop(t, incustest.WithMembers("m1", "m2", "m3"), incustest.WithPool(incustest.DefaultPool, "btrfs"))
	s.config = with(s.config, "node", "m2")
	s.mustApply(s.config)
	return s
}

func TestAnotherOfflineNodeBlocksOnlyChangesOfTheNetwork(t *testing.T) {
	t.Parallel()
	s := shopOnM2(t)
	s.incus.OfflineMember("m3")
	s.mustBeSettled(s.config)
	s.mustApply(s.tag("1.1.0"))
	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", badVersion)
	s.config = s.tag("1.1.0")
	s.mustBeSettled(s.config)
	for what, file := range map[string]string{
		"another target":    strings.Replace(shopFile, "8000:80", "8000:81", 1),
		"a new service":     strings.Replace(shopFile, "services:", "services:\n  more: {image: \"registry.example.net/web:1.0.0\"}", 1),
		"a renamed service": strings.Replace(shopFile, "  cron:", "  timer:", 1),
	} {
		t.Log(what)
		s.write("compose.yaml", file)
		says(t, s.plan(s.config).diagnostics, "Change refused", "while a node is offline: m3")
	}
	s.write("compose.yaml", strings.Replace(shopFile, "8000:80", "8001:80", 1))
	s.mustApply(s.config)
	if got := s.incus.PortLeadsTo("m2", "tcp", incustest.HostAddress, 8001); got != "shop-web" {
		t.Errorf("the new port is routed to %q", got)
	}
	rehearsed := with(s.tag("1.0.0"), "rollout", values{"rehearse": true})
	says(t, s.plan(rehearsed).diagnostics, "Change refused", "a sandbox needs a new network", "m3")
	says(t, s.stack().plan(with(s.config, "name", "blog")).diagnostics, "Change refused", "while a node is offline: m3")
	says(t, s.destroy(), "Change refused", "a destroy deletes its network", "m3")
	s.holds("1.0.0 1.1.0")
}

func TestDrillWaitsForAnOfflineNode(t *testing.T) {
	t.Parallel()
	s := shopOnM2(t)
	o := s.runningOffsite(backuptest.NewRepository())
	s.config = backedUp(s.config, "drill_every", "30d")
	s.mustApply(s.config)
	s.passUntil(3, 30)
	s.must(o.agents.RunScheduled(t.Context(), theAgent+"-m2"))
	s.incus.OfflineMember("m3")
	s.mustBeSettled(s.config)
	o.mustBeSettled(o.config)
	s.expect("backup_drill", "waiting")
	s.incus.OnlineMember("m3")
	s.mustNot("refresh", s.refresh())
	s.expect("backup_drill", "due")
}

func TestStackOnAnOfflineNodeWarnsAndIsKept(t *testing.T) {
	t.Parallel()
	s := shopOnM2(t)
	s.incus.OfflineMember("m2")
	for range 2 { // the second refresh has only what the first one has kept
		s.mustBeSettled(s.config)
		mentions(t, s.plan(s.config).diagnostics, "its node m2 is offline")
		s.expect("services.web.status", "unreachable")
		s.expect("services.web.instance", "shop-web")
	}
	says(t, s.plan(s.tag("1.1.0")).diagnostics, "Node is offline", "set another node")
	says(t, s.plan(with(s.config, "node", "m3")).diagnostics, "Change refused", "shop-db", "it has no backup")
	says(t, s.apply(with(s.config, "running", false)), "Node is offline")
	says(t, s.destroy(), "Change refused", "m2")
	says(t, s.stack().plan(with(s.config, "node", "m3")).diagnostics, "Node is offline", "on node m2, which is offline")

	s.incus.OnlineMember("m2")
	s.mustBeSettled(s.config)
	s.mustApply(s.tag("1.1.0"))
	s.holds("1.0.0 1.1.0")
}

func TestDestroySaysThatNothingIsDeletedIfTheNodeFailsAfterItsPlan(t *testing.T) {
	t.Parallel()
	s := shopOnM2(t)
	planned := s.planDestroy()
	s.incus.OfflineMember("m2")
	says(t, s.carryOut(planned), "Node is offline", "shop-web", "Nothing was changed")
}

func TestStackOnAnEvacuatedNodeWarns(t *testing.T) {
	t.Parallel()
	s := shopOnM2(t)
	s.incus.SetMemberStatus("m2", "Evacuated")
	for _, name := range s.incus.Names() {
		s.must(s.incus.Edit(name, func(i *incus.Instance) { i.Status = incus.StatusStopped }))
	}
	s.mustBeSettled(s.config)
	mentions(t, s.plan(s.config).diagnostics, "incus cluster restore m2")
	s.expect("services.web.status", "evacuated")
	says(t, s.plan(s.tag("1.1.0")).diagnostics, "Node is offline", "is evacuated")
}

func TestDestroyLeavesTheCandidateOfAnAppThatHasTakenTheNameOfAService(t *testing.T) {
	t.Parallel()
	s := runningShop(t)
	s.must(s.incus.Edit("shop-cron", func(i *incus.Instance) {
		delete(i.Config, app.KeyStack)
		i.Config[app.KeyPhase] = string(app.Candidate)
		i.Config[app.KeyCreating] = "true"
		i.Devices = nil
	}))
	s.mustNot("destroy", s.destroy())
	s.has("shop-cron")
}
