package k8s

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// apiServer has the Node w-g0. Each list of its pods returns the next entry of pods, and the last entry is repeated.
type apiServer struct {
	pods     []string
	refusals []int // statuses of the first evictions and deletions
	changes  []string
	cordoned bool
	detached time.Time // until this time, a volume is attached to the Node
}

func (s *apiServer) client() *client { return &client{http: &http.Client{Transport: s}} }

func (s *apiServer) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch request := r.Method + " " + r.URL.Path; request {
	case "GET /api/v1/nodes/w-g0":
		fmt.Fprintf(w, `{"metadata": {"name": "w-g0", "annotations": {%q: "true"}}, "spec": {"unschedulable": %t},
			"status": {"conditions": [{"type": "Ready", "status": "True"}], "volumesAttached": [%s]}}`,
			cordonedKey, s.cordoned, map[bool]string{true: `{"name": "data"}`}[time.Now().Before(s.detached)])
	case "PATCH /api/v1/nodes/w-g0":
		patch, _ := io.ReadAll(r.Body)
		s.cordoned = strings.Contains(string(patch), `"unschedulable":true`)
	case "GET /api/v1/pods":
		fmt.Fprintf(w, `{"items": [%s]}`, s.pods[0])
		s.pods = s.pods[min(1, len(s.pods)-1):]
	default:
		s.changes = append(s.changes, request)
		if len(s.refusals) > 0 {
			w.WriteHeader(s.refusals[0])
			fmt.Fprint(w, `{"message": "refused", "details": {"causes": [{"message": "the cause"}]}}`)
			s.refusals = s.refusals[1:]
		}
	}
	return w.Result(), nil
}

// TestDrainIsLikeKubectl has the cases of k8s.io/kubectl/pkg/drain v0.34 with --ignore-daemonsets and --delete-emptydir-data.
func TestDrainIsLikeKubectl(t *testing.T) {
	pod := func(name, controller, more string) string {
		return fmt.Sprintf(`{"metadata": {"namespace": "n", "name": %q, "uid": %[1]q, "ownerReferences": [{"kind": %q, "controller": %t}]}%s}`, name, controller, controller != "", more)
	}
	const (
		terminating  = `{"metadata": {"namespace": "n", "name": "a", "uid": "a", "deletionTimestamp": "2025-01-01T00:00:00Z"}}`
		toleratesAll = `, "spec": {"tolerations": [{"operator": "Exists"}]}`
		ordinary     = `, "spec": {"tolerations": [{"operator": "Exists", "effect": "NoExecute"}, {"key": "gpu"}]}`
	)
	a := pod("a", "ReplicaSet", "")
	for name, test := range map[string]struct {
		pods           []string
		refusals       []int
		evicted, error string
	}{
		"DaemonSet":                       {[]string{pod("a", "DaemonSet", "")}, nil, "", "<nil>"},
		"mirror pod":                      {[]string{`{"metadata": {"annotations": {"kubernetes.io/config.mirror": "1"}}}`}, nil, "", "<nil>"},
		"finished pods":                   {[]string{pod("a", "", `, "status": {"phase": "Succeeded"}`) + "," + pod("b", "Job", `, "status": {"phase": "Failed"}`)}, nil, "", "<nil>"},
		"emptyDir":                        {[]string{pod("a", "ReplicaSet", `, "spec": {"volumes": [{"emptyDir": {}}]}`), ""}, nil, "a", "<nil>"},
		"no controller":                   {[]string{pod("a", "", "")}, nil, "", "n/a: no controller"},
		"budget allows it later":          {[]string{a, a, a, ""}, []int{429, 429}, "aaa", "<nil>"},
		"budget never allows it":          {[]string{a}, []int{429, 429, 429, 429}, "aaaa", "n/a: the cause"},
		"terminating namespace":           {[]string{a, terminating, ""}, []int{403}, "a", "<nil>"},
		"already deleted":                 {[]string{a, ""}, []int{404}, "a", "<nil>"},
		"never terminates":                {[]string{a, terminating}, nil, "a", "n/a: still terminating"},
		"returns to the cordoned Node":    {[]string{pod("a", "ReplicaSet", toleratesAll), pod("b", "ReplicaSet", toleratesAll)}, nil, "a", "<nil>"},
		"was scheduled before the cordon": {[]string{a, pod("b", "ReplicaSet", ordinary), ""}, nil, "ab", "<nil>"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &apiServer{pods: test.pods, refusals: test.refusals}
			err := s.client().drain(t.Context(), renderer.Cluster{
				App:  renderer.App{AppSpec: renderer.AppSpec{Params: renderer.Params{"drain": map[string]any{"timeout": "3s"}}}},
				Self: renderer.Peer{Target: renderer.Target{Instance: "w-g0"}, Running: true},
			})
			var want []string
			for _, name := range test.evicted {
				want = append(want, fmt.Sprintf("POST /api/v1/namespaces/n/pods/%c/eviction", name))
			}
			if !strings.Contains(fmt.Sprint(err), test.error) || !slices.Equal(s.changes, want) {
				t.Errorf("%s: got %v after %q, want %q after %q", name, err, s.changes, test.error, want)
			}
			if s.cordoned != (err == nil) {
				t.Errorf("%s: the drain ended with %v, and cordoned is %t", name, err, s.cordoned)
			}
		})
	}
}

func TestDrainWaitsUntilVolumesAreDetached(t *testing.T) {
	for attached, want := range map[time.Duration]time.Duration{0: 0, 7 * time.Second: 7 * time.Second, time.Hour: detachTimeout} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			s := &apiServer{pods: []string{""}, detached: began.Add(attached)}
			err := s.client().drain(t.Context(), renderer.Cluster{Self: renderer.Peer{Target: renderer.Target{Instance: "w-g0"}, Running: true}})
			if took := time.Since(began); err != nil || took != want {
				t.Errorf("with a volume attached for %s, the drain took %s (%v), want %s", attached, took, err, want)
			}
		})
	}
}

func TestPasswordIsDeletedWithItsNode(t *testing.T) {
	const secret = "DELETE /api/v1/namespaces/kube-system/secrets/w-g0.node-password."
	want := []string{"DELETE /api/v1/nodes/w-g0", secret + "k3s", secret + "rke2"}
	for name, statuses := range map[string][]int{"Node never registered": {404}, "no access to secrets": {200, 403, 403}} {
		s := &apiServer{refusals: statuses}
		if err := s.client().deleteNode(t.Context(), "W-g0"); err != nil || !slices.Equal(s.changes, want) {
			t.Errorf("%s: got %v after %q, want %q", name, err, s.changes, want)
		}
	}
}
