package k8s

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

func TestVersionOfAProgram(t *testing.T) {
	for wanted, ok := range map[string]bool{"1.33.4": true, "v1.33.4-k3s1": true, "1.33": true, "": true, "1.33.0": false, "1.34": false, "1.3": false} {
		if err := checkVersion("the kubelet", "v1.33.4+k3s1", wanted); (err == nil) != ok {
			t.Errorf("version %q: got %v", wanted, err)
		}
	}
}

func TestInvalidControlPlanesAreRefused(t *testing.T) {
	for want, spec := range map[string]renderer.AppSpec{
		"Set replicas to 1 or 3":            {Replicas: 2},
		"13 is not a version of Kubernetes": {Replicas: 1, Version: "13"},
		`"restart" is required`:             {Replicas: 2, Upstreams: map[string]renderer.Upstream{"etcd": {App: "dcs"}}},
	} {
		if err := (ControlPlane{}).Validate(renderer.App{AppSpec: spec}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestInvalidKubeconfigIsNotQuoted(t *testing.T) {
	if _, err := parseKubeconfig("kind: hunter2"); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v", err)
	}
}

func TestChangesThatEtcdTolerates(t *testing.T) {
	// Each letter is a member: h is healthy, d is down, x has lost its instance, f is not part of the App, and l is a learner that
	// has not started. The first member leaves.
	for states, want := range map[string]struct{ join, loss bool }{
		"h": {true, false}, "hh": {true, true}, "hl": {true, false}, "lh": {true, true},
		"hhd": {false, false}, "dhh": {false, true}, "hhhd": {false, true}, "hhx": {true, true}, "hhhf": {false, true},
	} {
		var list []*etcdserverpb.Member
		var instances []member
		for n, state := range states {
			name, address := fmt.Sprintf("cp-%d-g0", n), fmt.Sprint("192.0.2.", n)
			listed := &etcdserverpb.Member{ID: uint64(n + 1), Name: name + "-5f3a9c01", PeerURLs: []string{"https://" + address + ":2380"}}
			list = append(list, listed)
			i := member{peer: renderer.Peer{Target: renderer.Target{Instance: name, Addresses: []string{address}}, Active: true}, unhealthy: errors.New("down")}
			switch state {
			case 'h':
				i.Member, i.unhealthy = listed, nil
			case 'l':
				listed.Name, listed.IsLearner, i.peer.Active = "", true, false
			case 'f':
				listed.Name = "raspberry"
				continue
			case 'x':
				continue
			}
			instances = append(instances, i)
		}
		all := match(renderer.Cluster{App: renderer.App{AppSpec: renderer.AppSpec{Name: "cp"}}}, list, instances)
		if join, loss := all.toleratesJoin(), all.withoutLost().toleratesLoss(all.of("cp-0-g0")); (join == nil) != want.join || (loss == nil) != want.loss {
			t.Errorf("%s: join: %v; loss: %v; want %+v", states, join, loss, want)
		}
		for n, m := range all {
			if m.lost != (states[n] == 'x') {
				t.Errorf("%s: member %d has lost = %t", states, n, m.lost)
			}
		}
	}
}

// TestDrainOfANodeThatTheUserCordoned covers pods and kubelets that the lab doesn't have. A failed drain must not uncordon the Node.
func TestDrainOfANodeThatTheUserCordoned(t *testing.T) {
	const terminating = `{"metadata": {"deletionTimestamp": "2025-01-01T00:00:00Z"}}`
	for name, tc := range map[string]struct {
		ready, pod string
		drained    bool
	}{
		"terminating pod":         {"True", terminating, false},
		"terminating, no kubelet": {"Unknown", terminating, true},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.Method + " " + r.URL.Path {
			case "GET /api/v1/nodes/w-g0":
				fmt.Fprintf(w, `{"metadata": {"name": "w-g0"}, "spec": {"unschedulable": true}, "status": {"conditions": [{"type": "Ready", "status": %q}]}}`, tc.ready)
			case "GET /api/v1/pods":
				fmt.Fprintf(w, `{"items": [%s]}`, tc.pod)
			default:
				t.Errorf("%s: unexpected %s %s", name, r.Method, r.URL)
			}
		}))
		api := &client{http: server.Client(), url: server.URL}
		if err := api.drain(t.Context(), renderer.Cluster{Self: renderer.Peer{Target: renderer.Target{Instance: "w-g0"}, Running: true}}); (err == nil) != tc.drained {
			t.Errorf("%s: got %v", name, err)
		}
		server.Close()
	}
}

func TestDeletedInstancesOfOtherNodesDoNotBlockARepair(t *testing.T) {
	c := renderer.Cluster{App: renderer.App{AppSpec: renderer.AppSpec{Name: "cp"}}, Self: renderer.Peer{Replica: "a"}, Replicas: []string{"a", "B"}}
	list := []*etcdserverpb.Member{{ID: 1, Name: "cp-a-g0"}, {ID: 2, Name: "cp-b-g0"}}
	if err := match(c, list, nil).toleratesJoin(); err != nil {
		t.Error(err)
	}
}

func TestStackedClusterRefusesAnExternalEtcd(t *testing.T) {
	for want, probe := range map[string]error{"remove upstreams.etcd": nil, "<nil>": errors.New("refused")} {
		c := renderer.Cluster{
			App:    renderer.App{AppSpec: renderer.AppSpec{Upstreams: map[string]renderer.Upstream{"etcd": {App: "dcs"}}}},
			Peers:  []renderer.Peer{{Target: renderer.Target{Addresses: []string{"192.0.2.1"}}, Running: true, Active: true}},
			Prober: &renderertest.Prober{Answers: map[string]error{"TCP :2379": probe}},
		}
		if err := (ControlPlane{}).Preflight(t.Context(), c, renderer.StepReplace); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// serve returns a client whose API server has the given responses, by path.
func serve(t *testing.T, responses map[string]string) *client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, responses[r.URL.Path]) }))
	t.Cleanup(server.Close)
	return &client{http: server.Client(), url: server.URL}
}

func TestUpgradeStartsFromTheRunningVersion(t *testing.T) {
	for to, want := range map[string]bool{"1.32.0": false, "1.33.4": true, "1.34.3": true, "1.35.0": false} {
		api := serve(t, map[string]string{"/version": `{"gitVersion": "v1.33.4+k3s1"}`})
		if v := checkStep(t.Context(), api, renderer.App{AppSpec: renderer.AppSpec{Type: "k8s-control-plane", Version: to}}); v.Allowed != want {
			t.Errorf("%s: got %+v", to, v)
		}
	}
}

func TestReadyWorkerNeedsAReadyReplacement(t *testing.T) {
	const status = `{"metadata": {"name": "w"}, "status": {"conditions": [{"type": "Ready", "status": %q}]}}`
	c := renderer.Cluster{
		Self:  renderer.Peer{Target: renderer.Target{Instance: "w-g0"}, Running: true},
		Peers: []renderer.Peer{{Target: renderer.Target{Instance: "w-g1"}, Generation: 1, Active: true}},
	}
	for ready, want := range map[[2]string]bool{{"True", "True"}: true, {"True", "False"}: false, {"False", "False"}: true} {
		api := serve(t, map[string]string{nodePath("w-g0"): fmt.Sprintf(status, ready[0]), nodePath("w-g1"): fmt.Sprintf(status, ready[1])})
		if err := api.checkReplacement(t.Context(), c); (err == nil) != want {
			t.Errorf("%v: got %v", ready, err)
		}
	}
}
