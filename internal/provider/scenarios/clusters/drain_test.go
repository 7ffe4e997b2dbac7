package clusters_test

import (
	"errors"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestReplicasOfAnAppLeaveADrainedNodeAndReturn(t *testing.T) {
	t.Parallel()
	r, config := NewWorld(t, HomeCluster...).App(), Counted(3, Values{})
	r.MustApply(config)
	for range 2 {
		r.Drain("m3")
		r.MustApply(config)
		r.HasNodes("m1 m1 m2")
		r.MustBeSettled(config)

		r.Drain()
		r.MustApply(config)
		r.HasNodes("m1 m2 m3")
		r.MustBeSettled(config)
	}
}

func TestReplicaThatSharesANodeForLackOfOthersMovesToANewOne(t *testing.T) {
	t.Parallel()
	r, config := NewWorld(t, HomeCluster...).App(), Counted(4, Values{})
	r.MustApply(config)
	r.HasNodes("m1 m1 m2 m3")
	r.MustBeSettled(config)

	r.Incus.JoinMember("m4")
	r.MustNot("refresh", r.Refresh())
	r.MustApply(config)
	r.HasNodes("m1 m2 m3 m4")
	r.MustBeSettled(config)
}

func TestReplicaOfAnAppStartsElsewhereIfItsDrainedNodeIsAway(t *testing.T) {
	t.Parallel()
	r, config := NewWorld(t, HomeCluster...).App(), Counted(3, Values{})
	r.MustApply(config)
	r.Incus.OfflineMember("m3")
	r.Drain("m3")

	r.Incus.OnStart = func(incus.Instance) error { return errors.New("no such luck") }
	if !HasError(r.Apply(config)) {
		t.Fatal("the apply has succeeded")
	}
	r.Incus.OnStart = nil
	r.MustNot("refresh", r.Refresh())
	r.MustApply(config)
	r.HasNodes("m1 m1 m2 m3")
	r.MustBeSettled(config)
	config = With(config, "environment", Values{"A": "b"})
	HasTitles(t, r.Apply(config))
	r.MustBeSettled(config)

	r.Incus.BootMember("m3")
	r.Drain()
	r.MustApply(config)
	r.HasNodes("m1 m2 m3")
	r.MustBeSettled(config)

	r.Incus.EvacuateMember("m2")
	r.Drain("m2")
	r.MustApply(config)
	r.MustBeSettled(config)
	r.Must(r.Incus.RestoreMember("m2"))
	r.MustNot("refresh", r.Refresh())
	r.MustApply(config)
	r.HasNodes("m1 m1 m3")
}

func TestAppWithDataLeavesADrainedNodeOnlyIfItMayBeDown(t *testing.T) {
	t.Parallel()
	r := NewWorld(t, HomeCluster...).App()
	config := Counted(1, Values{"volumes": Values{"data": Values{"path": "/data", "local": true, "local_reason": "it is small"}}})
	r.MustApply(config)
	r.Must(r.Incus.SetVolumeContentOn("m1", incustest.DefaultPool, "web-0-data", "rows"))

	r.Drain("m1")
	r.MustBeSettled(config)
	Warns(t, r.Plan(config).Diagnostics, "Stays on a drained node", "rollout.allow_downtime = true")

	config = With(config, "rollout", Values{"allow_downtime": true})
	r.MustApply(config)
	r.HasNodes("m2")
	r.VolumeHas("m2", "web-0-data", "rows")
	r.Drain()
	r.MustBeSettled(config)
}

func TestInstanceKeepsItsRootDiskOnADrainedNode(t *testing.T) {
	t.Parallel()
	r := NewWorld(t, HomeCluster...).Machine()
	r.Drain("m1")
	r.MustApply(Nas(Probed))
	r.HasNodes("m2")

	r.Drain("m2")
	r.MustBeSettled(Nas(Probed))
	Warns(t, r.Plan(Nas(Probed)).Diagnostics, "Stays on a drained node", "incus move")
}
