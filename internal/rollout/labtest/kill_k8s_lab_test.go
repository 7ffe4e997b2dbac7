//go:build lab

package labtest_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/k8s"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// kubernetesApp returns an App of Kubernetes nodes. Each update changes an environment variable.
func kubernetesApp(t *testing.T, of renderer.Renderer, image string, replicas int) *testApp {
	l := lab.Attach(t)
	p := clusterApp(t, l, of, renderer.App{AppSpec: renderer.AppSpec{
		Name: "node", Image: l.Image(t, image), Version: "1.34.3",
	}, Secrets: map[string]string{"token": "secret"}}, nil)
	p.replicas, p.desired.App.Replicas, p.desired.Replicas.Count, p.volumes = replicas, replicas, replicas, 0
	p.desired.Health.Interval = time.Second
	p.next = func(t *testing.T, turn int) (killed, then work) {
		p.desired.App.Environment = map[string]string{"TURN": fmt.Sprint(turn)}
		w := work{Desired: rollouttest.ToUpdateFrom(p.at, p.desired)}
		return w, w
	}
	return p
}

// nodeFaults checks that the cluster has exactly the given Nodes and those of the App, and that none is cordoned.
func (p *testApp) nodeFaults(t *testing.T, want ...string) (faults []string) {
	for _, i := range p.running(t) {
		want = append(want, i.Name)
	}
	var nodes struct {
		Items []struct {
			Metadata struct{ Name string }
			Spec     struct{ Unschedulable bool }
		}
	}
	must(t, json.Unmarshal([]byte(p.sh(t, want[0], "/usr/local/bin/kubelet get /api/v1/nodes")), &nodes))
	var got []string
	for _, n := range nodes.Items {
		if got = append(got, n.Metadata.Name); n.Spec.Unschedulable {
			faults = append(faults, n.Metadata.Name+" is cordoned")
		}
	}
	if !slices.Equal(got, want) {
		faults = append(faults, fmt.Sprintf("the Nodes are %v, want %v", got, want))
	}
	return faults
}

func TestTortureKilledDrainConverges(t *testing.T) {
	killTable{strategy: "drain", points: inMemberSteps(0), sample: 2, open: func(t *testing.T) *testApp {
		p := kubernetesApp(t, k8s.Worker{}, "k8s-agent/1.34.3", 1)
		servers := p.desired
		servers.App.Name, servers.App.Type, servers.App.Image = "cp", "k8s-control-plane", p.lab.Image(t, "k8s-server/1.34.3")
		_, err := p.Apply(t.Context(), rollouttest.ToCreate(servers))
		must(t, err)
		p.desired.App.Upstreams = map[string]renderer.Upstream{"control_plane": {App: "cp"}}
		p.make(t)
		p.checkConverged = func(t *testing.T) []string { return p.nodeFaults(t, "cp-g0") }
		return p
	}}.run(t)
}

// TestTortureKilledControlPlaneKeepsItsData uses one replica, so that etcd loses its quorum if an instance stops while it is a member.
func TestTortureKilledControlPlaneKeepsItsData(t *testing.T) {
	killTable{strategy: "control-plane", points: inMemberSteps(0), sample: 2, open: func(t *testing.T) *testApp {
		p := kubernetesApp(t, k8s.ControlPlane{}, "k8s-server/1.34.3", 1)
		p.make(t)
		const read = "/usr/local/bin/kubelet get /api/v1/namespaces/kube-system"
		before := p.sh(t, "node-g0", read)
		p.checkConverged = func(t *testing.T) []string {
			if after := p.sh(t, p.running(t)[0].Name, read); after != before {
				return []string{fmt.Sprintf("the namespace kube-system is %s, want %s", after, before)}
			}
			return p.nodeFaults(t)
		}
		return p
	}}.run(t)
}
