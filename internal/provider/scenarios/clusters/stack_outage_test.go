package clusters_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestAnotherOfflineNodeBlocksOnlyChangesOfTheNetwork(t *testing.T) {
	t.Parallel()
	s := ShopOnM2(t)
	s.Incus.OfflineMember("m3")
	s.MustBeSettled(s.Config)
	s.MustApply(s.Tag("1.1.0"))
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion)
	s.Config = s.Tag("1.1.0")
	s.MustBeSettled(s.Config)
	for what, file := range map[string]string{
		"another target":    strings.Replace(ShopFile, "8000:80", "8000:81", 1),
		"a new service":     strings.Replace(ShopFile, "services:", "services:\n  more: {image: \"registry.example.net/web:1.0.0\"}", 1),
		"a renamed service": strings.Replace(ShopFile, "  cron:", "  timer:", 1),
	} {
		t.Log(what)
		s.Write("compose.yaml", file)
		Says(t, s.Plan(s.Config).Diagnostics, "Change refused", "while a node is offline: m3")
	}
	s.Write("compose.yaml", strings.Replace(ShopFile, "8000:80", "8001:80", 1))
	s.MustApply(s.Config)
	if got := s.Incus.PortLeadsTo("m2", "tcp", incustest.HostAddress, 8001); got != "shop-web" {
		t.Errorf("the new port is routed to %q", got)
	}
	rehearsed := With(s.Tag("1.0.0"), "rollout", Values{"rehearse": true})
	Says(t, s.Plan(rehearsed).Diagnostics, "Change refused", "a sandbox needs a new network", "m3")
	Says(t, s.Stack().Plan(With(s.Config, "name", "blog")).Diagnostics, "Change refused", "while a node is offline: m3")
	Says(t, s.Destroy(), "Change refused", "a destroy deletes its network", "m3")
	s.Holds("1.0.0 1.1.0")
}

func TestDrillWaitsForAnOfflineNode(t *testing.T) {
	t.Parallel()
	s := ShopOnM2(t)
	o := s.RunningOffsite(backuptest.NewRepository())
	s.Config = BackedUp(s.Config, "drill_every", "30d")
	s.MustApply(s.Config)
	s.PassUntil(3, 30)
	s.Must(o.Agents.RunScheduled(t.Context(), TheAgent+"-m2"))
	s.Incus.OfflineMember("m3")
	s.MustBeSettled(s.Config)
	o.MustBeSettled(o.Config)
	s.Expect("backup_drill", "waiting")
	s.Incus.OnlineMember("m3")
	s.MustNot("refresh", s.Refresh())
	s.Expect("backup_drill", "due")
}

func TestStackOnAnOfflineNodeWarnsAndIsKept(t *testing.T) {
	t.Parallel()
	s := ShopOnM2(t)
	s.Incus.OfflineMember("m2")
	for range 2 { // the second refresh has only what the first one has kept
		s.MustBeSettled(s.Config)
		Mentions(t, s.Plan(s.Config).Diagnostics, "its node m2 is offline")
		s.Expect("services.web.status", "unreachable")
		s.Expect("services.web.instance", "shop-web")
	}
	Says(t, s.Plan(s.Tag("1.1.0")).Diagnostics, "Node is offline", "set another node")
	Says(t, s.Plan(With(s.Config, "node", "m3")).Diagnostics, "Change refused", "shop-db", "it has no backup")
	Says(t, s.Apply(With(s.Config, "running", false)), "Node is offline")
	Says(t, s.Destroy(), "Change refused", "m2")
	Says(t, s.Stack().Plan(With(s.Config, "node", "m3")).Diagnostics, "Node is offline", "on node m2, which is offline")

	s.Incus.OnlineMember("m2")
	s.MustBeSettled(s.Config)
	s.MustApply(s.Tag("1.1.0"))
	s.Holds("1.0.0 1.1.0")
}

func TestDestroySaysThatNothingIsDeletedIfTheNodeFailsAfterItsPlan(t *testing.T) {
	t.Parallel()
	s := ShopOnM2(t)
	planned := s.PlanDestroy()
	s.Incus.OfflineMember("m2")
	Says(t, s.CarryOut(planned), "Node is offline", "shop-web", "Nothing was changed")
}

func TestStackOnAnEvacuatedNodeWarns(t *testing.T) {
	t.Parallel()
	s := ShopOnM2(t)
	s.Incus.SetMemberStatus("m2", "Evacuated")
	for _, name := range s.Incus.Names() {
		s.Must(s.Incus.Edit(name, func(i *incus.Instance) { i.Status = incus.StatusStopped }))
	}
	s.MustBeSettled(s.Config)
	Mentions(t, s.Plan(s.Config).Diagnostics, "incus cluster restore m2")
	s.Expect("services.web.status", "evacuated")
	Says(t, s.Plan(s.Tag("1.1.0")).Diagnostics, "Node is offline", "is evacuated")
}

func TestDestroyLeavesTheCandidateOfAnAppThatHasTakenTheNameOfAService(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.Must(s.Incus.Edit("shop-cron", func(i *incus.Instance) {
		delete(i.Config, app.KeyStack)
		i.Config[app.KeyPhase] = string(app.Candidate)
		i.Config[app.KeyCreating] = "true"
		i.Devices = nil
	}))
	s.MustNot("destroy", s.Destroy())
	s.Has("shop-cron")
}
