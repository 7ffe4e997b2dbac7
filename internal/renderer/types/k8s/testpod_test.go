package k8s

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestReadyWorkerMustRunPods(t *testing.T) {
	const (
		ready    = `{"metadata": {"name": "w-g0"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}`
		warnings = `{"items": [{"message": "no nodes available"}, {"message": "runc failed"}]}`
		started  = `{"metadata": {"annotations": {"` + daemonSetsKey + `": "n/logs n/proxy"}}, "status": {"podIP": "10.244.1.2"}}`
	)
	for name, test := range map[string]struct{ testPod, pods, events, want string }{
		"promoted":               {``, daemon("proxy", "False"), warnings, "<nil>"},
		"has no sandbox":         {`{}`, ``, warnings, "w-g0 is Ready, but has not started the pod kube-system/homelab-ops-test-w-g0: runc failed"},
		"nothing reported":       {`{}`, ``, `{}`, "Kubernetes reports no cause"},
		"DaemonSet is ready":     {started, daemon("proxy", "True"), warnings, "<nil>"},
		"DaemonSet is not ready": {started, daemon("proxy", "False"), warnings, "n/proxy is ready on the old Node, but not on w-g0: runc failed"},
		"was not ready before":   {started, daemon("gpu", "False"), warnings, "<nil>"},
	} {
		api := serve(t, map[string]string{
			nodePath("w-g0"): ready, "/api/v1/events": test.events,
			systemNamespace + "pods": `{"items": [` + test.testPod + `]}`, "/api/v1/pods": `{"items": [` + test.pods + `]}`,
		})
		if err := api.checkWorker(t.Context(), "W-g0", ""); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%s: got %v, want %q", name, err, test.want)
		}
	}
}

// daemon returns a pod of a DaemonSet, with the status of its condition Ready.
func daemon(name, ready string) string {
	return fmt.Sprintf(`{"metadata": {"namespace": "n", "ownerReferences": [{"kind": "DaemonSet", "name": %q}]},
		"status": {"conditions": [{"type": "Ready", "status": %q}]}}`, name, ready)
}

var candidate = renderer.Peer{Target: renderer.Target{Instance: "w-g1"}, Replica: "0"}

func TestTestPodNamesTheDaemonSetsThatAreReadyOnTheOldNode(t *testing.T) {
	var created pod
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost:
			if err := json.NewDecoder(r.Body).Decode(&created); err != nil {
				t.Error(err)
			}
		case r.URL.Query().Get("fieldSelector") == "spec.nodeName=w-g0":
			fmt.Fprintf(w, `{"items": [%s, %s, {}]}`, daemon("proxy", "True"), daemon("gpu", "False"))
		case r.Method != http.MethodDelete:
			t.Errorf("unexpected %s %s", r.Method, r.URL)
		}
	}))
	defer server.Close()
	api := &client{http: server.Client(), url: server.URL}
	err := api.createTestPod(t.Context(), renderer.Cluster{Self: candidate, Peers: []renderer.Peer{
		{Target: renderer.Target{Instance: "w-g0"}, Replica: "0", Active: true}, candidate,
		{Target: renderer.Target{Instance: "w-1-g0"}, Replica: "1", Active: true},
	}})
	if got := created.Metadata.Annotations[daemonSetsKey]; err != nil || got != "n/proxy" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestOnlyAForbiddenTestPodIsLeftOut(t *testing.T) {
	want := []string{"DELETE " + systemNamespace + "pods/homelab-ops-test-w-g1", "POST " + systemNamespace + "pods"}
	for status, passes := range map[int]bool{
		http.StatusCreated: true, http.StatusForbidden: true, http.StatusBadRequest: true, http.StatusUnprocessableEntity: true,
		http.StatusConflict: false, http.StatusTooManyRequests: false, http.StatusServiceUnavailable: false,
	} {
		s := &apiServer{refusals: []int{http.StatusNotFound, status}}
		if err := s.client().createTestPod(t.Context(), renderer.Cluster{Self: candidate}); (err == nil) != passes || !slices.Equal(s.changes, want) {
			t.Errorf("status %d: got %v after %q", status, err, s.changes)
		}
	}
}
