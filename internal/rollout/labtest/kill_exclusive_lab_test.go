//go:build lab

package labtest_test

import (
	"fmt"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

func appWithVolume(t *testing.T, l *lab.Lab) *testApp {
	t.Helper()
	b := newBench(t, l, 1)
	b.desired.Endpoint, b.desired.Rollout.AllowDowntime = nil, true
	p := newTestApp(t, b, l.Socket(), 1)
	p.alone = true
	p.setPool(l.Pool())
	return p
}

func (p *testApp) setPool(pool string) {
	p.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data", Discard: true, Pool: pool}}
	p.volumes = 1
}

// fill creates the App and writes data to its volume.
func (p *testApp) fill(t *testing.T) {
	t.Helper()
	p.make(t)
	p.sh(t, p.onlyInstance(t).Name, "echo precious > /data/file && sync")
	p.checkConverged = p.checkData
}

// onlyInstance returns the App's instance, and ends the test if there isn't exactly one.
func (p *testApp) onlyInstance(t *testing.T) *inventory.Instance {
	t.Helper()
	o, err := p.Observe(t.Context(), p.desired.App.Name, inventory.App{})
	if err != nil || len(o.Instances()) != 1 {
		t.Fatalf("want one instance: %s (%v)", state(o), err)
	}
	return o.Instances()[0]
}

// checkData returns an error text if the data is missing or in another pool, or if a snapshot remains.
func (p *testApp) checkData(t *testing.T) []string {
	t.Helper()
	i, pool := p.onlyInstance(t), p.desired.App.Volumes[0].Pool
	var faults []string
	if data := p.sh(t, i.Name, "cat /data/file"); data != "precious" {
		faults = append(faults, fmt.Sprintf("the data is %q, want it unchanged", data))
	}
	if i.Mounts["data"].Pool != pool {
		faults = append(faults, fmt.Sprintf("the data is in %v, want it in pool %s", i.Mounts["data"], pool))
	}
	snapshots, err := rollouttest.WithoutInterrupted(p.client.GetStoragePoolVolumeSnapshots(t.Context(), pool, i.Mounts["data"].Volume))
	if err != nil || len(snapshots) > 0 {
		faults = append(faults, fmt.Sprintf("the remaining snapshots are %v (%v), want none", snapshots, err))
	}
	return faults
}

func TestTortureKilledRecreateUpdateKeepsItsData(t *testing.T) {
	points := inSteps(0,
		plan.StopOld, plan.SnapshotOld, plan.SuspendOld, plan.CreateInstance, plan.RenameNew, plan.StartInstance, plan.Promote, plan.DeleteOld)
	killTable{strategy: "recreate", points: points, sample: 4, open: func(t *testing.T) *testApp {
		l := lab.Attach(t)
		p := appWithVolume(t, l)
		p.desired.App.Devices = map[string]map[string]string{
			"eth0": {"type": "nic", "network": l.Network(), "name": "eth0", "ipv4.address": l.StaticAddress(9).String()},
		}
		p.desired.Rollout.Accepted.EarlyClients = true // a system image has no launcher that could hold back the clients of its address
		p.pools = []string{l.Pool()}
		p.fill(t)
		return p
	}}.run(t)
}

// TestTortureKilledMoveKeepsItsData kills updates that also move the volume to another storage pool.
func TestTortureKilledMoveKeepsItsData(t *testing.T) {
	points := inSteps(0, plan.CopyAhead, plan.StopOld, plan.CopyOld, plan.SuspendOld, plan.StartInstance, plan.Promote, plan.DeleteOld)
	killTable{strategy: "move", points: points, sample: 3, open: func(t *testing.T) *testApp {
		l := lab.Attach(t)
		pools := []string{l.Pool(), l.ExtraPool(t, "dir")}
		p := appWithVolume(t, l)
		p.pools = pools
		p.fill(t)
		p.next = func(t *testing.T, turn int) (killed, then work) {
			p.setPool(p.pools[map[string]int{"1.0.0": 1, "1.1.0": 0}[p.at]])
			return p.upgrade(t, turn)
		}
		return p
	}}.run(t)
}

// TestTortureKilledUpdateOfAnInstanceKeepsItsName kills updates of an instance with a fixed name and without a volume. The engine
// renames the new instance.
func TestTortureKilledUpdateOfAnInstanceKeepsItsName(t *testing.T) {
	points := inSteps(0, plan.StopNew, plan.StopOld, plan.RenameNew, plan.Promote, plan.DeleteOld)
	killTable{strategy: "machine", points: points, sample: 3, open: func(t *testing.T) *testApp {
		l := lab.Attach(t)
		b := newBench(t, l, 1)
		b.machine(t)
		p := newTestApp(t, b, l.Socket(), 1)
		p.make(t)
		p.checkConverged = func(t *testing.T) []string {
			if i := p.onlyInstance(t); i.Name != "nas" {
				return []string{"the instance is called " + i.Name + ", want nas"}
			}
			return nil
		}
		return p
	}}.run(t)
}
