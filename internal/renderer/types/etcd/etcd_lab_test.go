//go:build lab

package etcd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

func TestLabEtcdUpdatesUnderLoad(t *testing.T) {
	t.Parallel()
	r := newReal(t, etcdApp(t, nil))
	r.form("etcd/bookworm", 3)
	l := r.load()
	for _, image := range []string{"etcd/trixie", "etcd/forky"} {
		order, err := Renderer{}.Order(t.Context(), r.clusterOf(r.all()[0]), []string{"0", "1", "2"})
		r.must(err)
		for n, key := range order {
			for _, p := range r.all() {
				if p.Replica == key {
					leads := r.view().find(p.Instance).id == r.view().leader
					if leads != (n == 2) {
						t.Errorf("%s is number %d in the order (leader: %t), want the leader last", p.Instance, n+1, leads)
					}
					r.replace(image, p)
					break
				}
			}
		}
		for _, p := range r.all() {
			r.awaitHealthy(p)
			status, err := r.client().Status(t.Context(), clientURL(r.app, p.Addresses[0]))
			r.must(err)
			r.log("%s is %s", p.Instance, status.Version)
		}
	}
	l.end()
	r.expectMembers("dcs-0-g2 dcs-1-g2 dcs-2-g2", "")
}

func TestLabEtcdGrowsAndShrinksUnderLoad(t *testing.T) {
	t.Parallel()
	r := newReal(t, etcdApp(t, nil))
	r.form("etcd/trixie", 1)
	l := r.load()
	for n := 1; n < 5; n++ {
		self := renderer.Peer{Replica: strconv.Itoa(n)}
		r.must(Renderer{}.Preflight(t.Context(), r.clusterOf(self), renderer.StepAdd))
		p := r.create("etcd/trixie", self.Replica, 0, nil)
		r.must(Renderer{}.Join(t.Context(), r.clusterOf(p)))
		r.awaitHealthy(p)
		r.promote(renderer.Peer{}, p)
		r.log("%d members", n+1)
	}
	for _, p := range r.all()[:2] { // the first one leads
		r.must(Renderer{}.Preflight(t.Context(), r.clusterOf(p), renderer.StepRemove))
		r.must(Renderer{}.Leave(t.Context(), r.clusterOf(p)))
		r.remove(p)
		r.log("%s has left", p.Instance)
	}
	l.end()
	r.expectMembers("dcs-2-g0 dcs-3-g0 dcs-4-g0", "")
}

func TestLabEtcdRecoversFromFaults(t *testing.T) {
	t.Parallel()
	r := newReal(t, etcdApp(t, nil))
	r.form("etcd/trixie", 3)
	l := r.load()
	updatesChangedAddress(t, r)
	rollsBackInterruptedJoin(t, r)
	l.end()
	repairsDeadMemberAndRefusesUnsafeSteps(t, r)
}

func repairsDeadMemberAndRefusesUnsafeSteps(t *testing.T, r *real) {
	members := r.all()
	r.stop(members[2])
	r.expectError(Renderer{}.Preflight(t.Context(), r.clusterOf(members[1]), renderer.StepReplace), "3 voters, 2 healthy, quorum 2 (dcs-2-g0 is not running", "only if all voters are healthy")
	r.expectError(Renderer{}.Preflight(t.Context(), r.clusterOf(members[1]), renderer.StepRemove), "without dcs-1-g0, only 1 of 2 voters would be healthy, and the quorum is 2")
	began := time.Now()
	r.expectError(Renderer{}.Leave(t.Context(), r.clusterOf(members[1])), "the step is not safe")
	r.log("after %s", time.Since(began).Round(time.Second))

	r.stop(members[1])
	r.expectError(Renderer{}.Preflight(t.Context(), r.clusterOf(renderer.Peer{Replica: "1"}), renderer.StepRepair), "the cluster has no leader: 3 voters, 1 healthy, quorum 2")
	r.awaitHealthy(r.start(members[1]))

	r.remove(members[2])
	r.expectError(Renderer{}.Preflight(t.Context(), r.clusterOf(members[1]), renderer.StepReplace), "does not match the App: the cluster has 3 members", "etcdctl member remove")
	r.must(Renderer{}.Preflight(t.Context(), r.clusterOf(renderer.Peer{Replica: "2"}), renderer.StepRepair))
	green := r.create("etcd/trixie", "2", 1, nil)
	r.must(Renderer{}.Join(t.Context(), r.clusterOf(green)))
	r.awaitHealthy(green)
	r.promote(renderer.Peer{}, green)
	r.expectMembers("dcs-0-g0 dcs-1-g0 dcs-2-g1", "")

	// The instance is running, but its etcd can't start.
	broken := r.all()[0]
	r.must(r.PushFile(t.Context(), broken.Instance, renderer.File{Path: Path, Content: "name: [\n"}))
	r.stop(broken)
	r.start(broken)
	r.must(Renderer{}.Preflight(t.Context(), r.clusterOf(broken), renderer.StepReplace))
	green = r.create("etcd/trixie", broken.Replica, 1, nil)
	r.must(Renderer{}.Join(t.Context(), r.clusterOf(green)))
	r.awaitHealthy(green)
	r.promote(broken, green)
	r.must(Renderer{}.Leave(t.Context(), r.clusterOf(broken)))
	r.expectMembers("dcs-0-g1 dcs-1-g0 dcs-2-g1", "")
}

func rollsBackInterruptedJoin(t *testing.T, r *real) {
	blue := r.all()[1]
	for generation, wait := range []time.Duration{0, 5 * time.Second} {
		green := r.create("etcd/forky", blue.Replica, generation+1, nil)
		r.must(Renderer{}.Join(t.Context(), r.clusterOf(green)))
		time.Sleep(wait)
		r.must(Renderer{}.Leave(t.Context(), r.clusterOf(green)))
		r.expectMembers("dcs-0-g0 dcs-1-g0 dcs-2-g0", "")
		r.expectError(Renderer{}.Join(t.Context(), r.clusterOf(green)), "can't join because it already has data")
		r.remove(green)
	}
	// An interrupted run has left a learner whose instance is gone.
	green := r.create("etcd/forky", blue.Replica, 3, nil)
	r.must(Renderer{}.Join(t.Context(), r.clusterOf(green)))
	r.awaitHealthy(green)
	r.remove(green)
	r.must(Renderer{}.Preflight(t.Context(), r.clusterOf(blue), renderer.StepReplace))
	green = r.create("etcd/forky", blue.Replica, 4, nil)
	r.must(Renderer{}.Join(t.Context(), r.clusterOf(green)))
	r.awaitHealthy(green)
	r.promote(blue, green)
	// Roll back after the candidate has become a voting member.
	r.promote(green, blue)
	r.must(Renderer{}.Leave(t.Context(), r.clusterOf(green)))
	r.remove(green)
	r.expectMembers("dcs-0-g0 dcs-1-g0 dcs-2-g0", "")
}

func updatesChangedAddress(t *testing.T, r *real) {
	p := r.all()[1]
	before := p.Addresses[0]
	r.stop(p)
	have, etag, err := r.Client.GetInstance(t.Context(), p.Instance)
	r.must(err)
	put := have.Put()
	put.Config["volatile.eth0.hwaddr"] = "10:66:6a:00:0e:7d"
	r.wait(r.Client.UpdateInstance(t.Context(), p.Instance, put, etag))
	p = r.start(p)
	if p.Addresses[0] == before {
		t.Fatalf("the address is still %s", before)
	}
	r.log("from %s to %s", before, p.Addresses[0])
	renderertest.Eventually(t, "a health check that reports the new address", func() error {
		err := Renderer{}.Healthy(t.Context(), r.Prober, r.app, p.Target)
		if err == nil || !strings.Contains(err.Error(), "but its address is now "+p.Addresses[0]) {
			return fmt.Errorf("the health check returned %w", err)
		}
		return nil
	})
	r.must(Renderer{}.Join(t.Context(), r.clusterOf(p)))
	r.log("the cluster has the new address")
	r.awaitHealthy(p)
	r.expectMembers("dcs-0-g0 dcs-1-g0 dcs-2-g0", "")
}

func TestLabEtcdContinuesWithDataOnVolume(t *testing.T) {
	t.Parallel()
	a := etcdApp(t, nil)
	a.Replicas = 1
	r := newReal(t, a)
	r.must(r.Client.CreateStoragePoolVolume(t.Context(), r.lab.Pool(), incus.StorageVolume{Name: "data", Type: "custom", ContentType: "filesystem"}))
	volume := map[string]map[string]string{"data": {"type": "disk", "pool": r.lab.Pool(), "source": "data", "path": DataPath}}
	form := func(generation int) renderer.Peer {
		t.Helper()
		p := r.create("etcd/trixie", "0", generation, volume)
		c := r.clusterOf(p)
		c.Forming = true
		r.must(Renderer{}.Found(t.Context(), c))
		r.must(Renderer{}.Join(t.Context(), c))
		r.awaitHealthy(p)
		r.promote(renderer.Peer{}, p)
		return r.now(p)
	}
	p := form(0)
	_, err := r.client().Put(t.Context(), "who", "was here")
	r.must(err)
	r.remove(p)
	p = form(1)
	answer, err := r.client().Get(t.Context(), "who")
	r.must(err)
	if len(answer.Kvs) != 1 || string(answer.Kvs[0].Value) != "was here" {
		t.Errorf("%v", answer.Kvs)
	}
	// etcd started on the existing data with force-new-cluster, which removes all other members. A restart must not do that again.
	r.app.Replicas = 3
	other := r.create("etcd/trixie", "1", 0, nil)
	r.must(Renderer{}.Join(t.Context(), r.clusterOf(other)))
	r.awaitHealthy(other)
	r.promote(renderer.Peer{}, other)
	r.stop(p)
	p = r.start(p)
	r.awaitHealthy(p)
	r.expectMembers("dcs-1-g0 dcs-g1", "")
}

func TestLabEtcdUpdatesWithTLSThroughServerOnly(t *testing.T) {
	t.Parallel()
	r := newReal(t, secureApp(t, map[string]any{"client_tls": true}))
	r.Prober.Direct = func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("no route to the instances' network")
	}
	r.form("etcd/bookworm", 3)
	green := r.replace("etcd/trixie", r.all()[0])
	r.awaitHealthy(green)
	r.expectMembers("dcs-0-g1 dcs-1-g0 dcs-2-g0", "")
	for _, p := range r.all() {
		renderertest.Eventually(t, "the end of all tunnels into "+p.Instance, func() error {
			got, err := r.Exec(t.Context(), p.Instance, incus.ExecPost{Command: []string{"ps", "-o", "args"}})
			if err == nil && (strings.Contains(string(got.Stdout), "nc ") || strings.Contains(string(got.Stdout), "dd ")) {
				err = fmt.Errorf("these processes are running:\n%s", got.Stdout)
			}
			return err
		})
	}

	r.Prober = &probe.Prober{Server: r.Client} // with a route
	r.awaitHealthy(green)
	if err := r.Prober.HTTP(t.Context(), green.Target, renderer.HTTPProbe{Port: 2379, Path: "/health"}); err == nil {
		t.Error("a client without TLS is served")
	}
}
