//go:build lab

package labtest_test

import (
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// appWithEndpoint returns an App with two replicas and an endpoint.
func appWithEndpoint(t *testing.T, _ int) *testApp {
	l := lab.Attach(t)
	p := newTestApp(t, newBench(t, l, 2), l.Socket(), 2)
	p.loaded, p.guarded = true, true
	p.make(t)
	return p
}

func TestLabKilledBlueGreenUpgradeConverges(t *testing.T) {
	killTable{strategy: "blue-green", lanes: 3, usual: []int{9, 14}, open: appWithEndpoint}.run(t)
}

// TestLabKilledRollbackConverges kills runs that roll back, because the new version fails its health gate or fails after its
// promotion. The next run applies either the previous version or another healthy one.
func TestLabKilledRollbackConverges(t *testing.T) {
	for version, k := range map[string]killTable{
		"2.0.0-bad":  {strategy: "rollback-of-candidate", lanes: 1, usual: []int{9}},
		"2.0.2-late": {strategy: "rollback-of-promoted", lanes: 2, usual: []int{15}},
	} {
		t.Run(version, func(t *testing.T) {
			k.open = func(t *testing.T, lane int) *testApp {
				p := appWithEndpoint(t, lane)
				p.fails = true
				p.loaded = version == "2.0.0-bad" // the version 2.0.2-late fails some requests after its promotion
				p.next = func(t *testing.T, point int) (killed, then work) {
					killed, then = p.apply(t, version), p.apply(t, p.at)
					if version == "2.0.0-bad" {
						killed.Desired.Rollout.HealthyDeadline = 2 * time.Second
					} else {
						killed.Desired.Rollout.SettleTime = 8 * time.Second
					}
					if point%4 > 1 {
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

// TestLabKilledDestroyIsCompleted kills a destroy. The next run either destroys the App again or creates it.
func TestLabKilledDestroyIsCompleted(t *testing.T) {
	killTable{strategy: "destroy", lanes: 1, usual: []int{7, 10}, open: func(t *testing.T, lane int) *testApp {
		p := appWithEndpoint(t, lane)
		p.loaded, p.guarded = false, false
		p.next = func(t *testing.T, point int) (killed, then work) {
			if p.at == "" {
				p.make(t)
			}
			killed, then = p.apply(t, p.at), p.apply(t, p.at)
			killed.Destroy = true
			if then.Desired.Prior.Generations = map[string]int{"0": 0, "1": 0}; point%2 == 0 {
				then = killed
			}
			return killed, then
		}
		return p
	}}.run(t)
}

// TestLabKilledCreationConverges kills a create, so that the App is not in state.
func TestLabKilledCreationConverges(t *testing.T) {
	killTable{strategy: "create", lanes: 1, usual: []int{9}, open: func(t *testing.T, _ int) *testApp {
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

// TestLabClusterKilledPerNodeUpgradeConverges updates an App with one replica per node. All replicas are updated at the same
// time.
func TestLabClusterKilledPerNodeUpgradeConverges(t *testing.T) {
	killTable{strategy: "per-node", lanes: 3, usual: []int{15}, open: func(t *testing.T, _ int) *testApp {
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
