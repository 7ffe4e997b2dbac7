//go:build lab

package labtest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// appWithEndpoint returns an App with two replicas and an endpoint.
func appWithEndpoint(t *testing.T) *testApp {
	l := lab.Attach(t)
	p := newTestApp(t, newBench(t, l, 2), l.Socket(), 2)
	p.loaded, p.guarded = true, true
	p.make(t)
	return p
}

func TestTortureKilledBlueGreenUpgradeConverges(t *testing.T) {
	points := slices.Concat(
		inSteps(0, plan.CreateInstance, plan.GetHealthy, plan.Promote, plan.SwitchTraffic, plan.StopOld), inSteps(1, plan.Promote, plan.DeleteOld))
	killTable{strategy: "blue-green", points: points, sample: 4, open: appWithEndpoint}.run(t)
}

// TestTortureKilledRollbackConverges kills runs that roll back, because the new version fails its health gate or fails after its
// promotion. The next run applies either the previous version or another healthy one.
func TestTortureKilledRollbackConverges(t *testing.T) {
	t.Parallel()
	for version, k := range map[string]killTable{
		"2.0.0-bad":  {strategy: "rollback-of-candidate", points: inRollback(plan.HaltNew, plan.DeleteNew), sample: 2},
		"2.0.2-late": {strategy: "rollback-of-promoted", points: inRollback(plan.Demote, plan.RouteBack, plan.DeleteNew), sample: 2},
	} {
		t.Run(version, func(t *testing.T) {
			k.open = func(t *testing.T) *testApp {
				p := appWithEndpoint(t)
				p.cause = status500
				p.loaded = version == "2.0.0-bad" // the version 2.0.2-late fails some requests after its promotion
				p.next = func(t *testing.T, turn int) (killed, then work) {
					killed, then = p.apply(t, version), p.apply(t, p.at)
					if version == "2.0.0-bad" {
						killed.Desired.Rollout.HealthyDeadline = 8 * time.Second
					} else {
						killed.Desired.Rollout.SettleTime = 8 * time.Second
					}
					if turn%2 == 1 {
						then = p.apply(t, other(p.at))
					}
					return killed, then
				}
				return p
			}
			k.run(t)
		})
	}
}

// TestTortureKilledDestroyIsCompleted kills a destroy. The next run either destroys the App again or creates it.
func TestTortureKilledDestroyIsCompleted(t *testing.T) {
	points := []killPoint{{call: "/forwards/"}, {call: "PUT .*/state"}, {call: "DELETE .*/instances/"}, {line: "^deleted "}}
	killTable{strategy: "destroy", points: points, sample: 2, open: func(t *testing.T) *testApp {
		p := appWithEndpoint(t)
		p.loaded, p.guarded = false, false
		p.next = func(t *testing.T, turn int) (killed, then work) {
			if p.at == "" {
				p.make(t)
			}
			killed, then = p.apply(t, p.at), p.apply(t, p.at)
			killed.Destroy = true
			then.Desired.Prior.Generations = map[string]int{"0": 0, "1": 0}
			if turn%2 == 0 {
				then = killed
			}
			return killed, then
		}
		return p
	}}.run(t)
}

// TestTortureKilledCreationConverges kills a create, so that the App is not in state.
func TestTortureKilledCreationConverges(t *testing.T) {
	points := slices.Concat(inSteps(0, plan.CreateInstance, plan.GetHealthy), inSteps(1, plan.Promote))
	killTable{strategy: "create", points: points, sample: 2, open: func(t *testing.T) *testApp {
		l := lab.Attach(t)
		p := newTestApp(t, newBench(t, l, 2), l.Socket(), 2)
		p.next = func(t *testing.T, _ int) (killed, then work) {
			if p.at != "" {
				if _, err := p.Destroy(t.Context(), p.desired.App.Name, inventory.App{}); err != nil {
					t.Fatal(err)
				}
				p.at = ""
			}
			w := p.apply(t, "1.0.0")
			return w, w
		}
		return p
	}}.run(t)
}

// TestTortureKilledPerNodeUpgradeConverges updates an App with one replica per node. All replicas are updated at the same
// time.
func TestTortureKilledPerNodeUpgradeConverges(t *testing.T) {
	points := inSteps(1, plan.CreateInstance, plan.Promote, plan.StopOld, plan.DeleteOld)
	killTable{strategy: "per-node", points: points, sample: 2, open: func(t *testing.T) *testApp {
		c := lab.AttachCluster(t)
		b := clusterBench(t, c)
		b.desired.App.Volumes = nil
		b.desired.Replicas, b.desired.Nodes = app.Replicas{PerNode: true}, []string{"m1", "m2", "m3"}
		p := newTestApp(t, b, c.Socket("m1"), 3)
		p.guarded = true
		p.make(t)
		return p
	}}.run(t)
}
