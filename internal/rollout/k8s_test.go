package rollout_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/k8s"
)

// TestEveryCallOfAWorkerRolloutMayFail is TestEveryCallMayFail for the App type k8s-worker. No instance may stop before its Node is drained.
func TestEveryCallOfAWorkerRolloutMayFail(t *testing.T) {
	everyCall(t, []scenario{{"upgrade", func(s *sim) { s.workers(3) }, upgradeTo("1.1.0"), func(s *sim, _ bool) error {
		_, err := s.Upgrade("1.1.0")
		s.Look.(*apiServer).checkNodes()
		return err
	}, clusterNew}})
}

func TestSingleWorkerIsReplacedWithoutDowntime(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		kubernetes := s.workers(1)
		if result := s.Must(s.Upgrade("1.1.0")); result.Plan.Downtime != "" {
			t.Errorf("the plan has the downtime %q", result.Plan.Downtime)
		}
		s.Expect("afterwards", "web-g1 active 1.1.0 Running → nothing")
		kubernetes.checkNodes()
		if want := map[string]bool{"web-g0": false, "web-g1": false}; !maps.Equal(kubernetes.testPods, want) {
			t.Errorf("the test pods are %v, want %v", kubernetes.testPods, want)
		}
	})
}

// apiServer is an in-memory Kubernetes 1.1.0. Each worker registers a Node with one pod when it starts.
type apiServer struct {
	*sim
	kubeconfig  []byte
	connections chan net.Conn

	nodesMu sync.Mutex
	nodes   map[string]*kubeNode
	// testPods has each Node that has had a test pod, and whether the pod still exists.
	testPods map[string]bool
}

type kubeNode struct {
	version           string
	cordoned, drained bool
}

// workers creates the App as a k8s-worker, with the App cp as its control plane.
func (s *sim) workers(replicas int) *apiServer {
	k := newAPIServer(s)
	types, err := renderer.NewRegistry(k8s.Worker{}, k8s.ControlPlane{})
	must(s.T, err)
	s.Types, s.Look = types, k
	s.AlsoKept = []any{&k.nodes, &k.testPods}
	tags := app.Tags{App: "cp", Type: "k8s-control-plane", Replica: "0", Phase: app.Active}
	op, err := s.Incus.CreateInstance(s.T.Context(), incus.InstancesPost{
		Name: "cp-g0", Start: true, Source: incus.InstanceSource{Type: "image", Alias: "web/1.1.0"},
		InstancePut: incus.InstancePut{Config: tags.Config(), Profiles: []string{"default"}},
	})
	must(s.T, err)
	must(s.T, op.Wait(s.T.Context()))

	s.Server.OnStart = func(i incus.Instance) error {
		k.nodesMu.Lock()
		defer k.nodesMu.Unlock()
		k.nodes[i.Name] = &kubeNode{version: i.Config[app.KeyVersion]}
		return nil
	}
	s.Server.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		k.nodesMu.Lock()
		defer k.nodesMu.Unlock()
		if k.nodes[i.Name] != nil {
			s.Violated("%s was stopped while its Node existed", i.Name)
		}
		return nil
	}
	s.Scaled(replicas)
	s.Desired.App.Type, s.Desired.Endpoint = "k8s-worker", nil
	s.Desired.App.Params = renderer.Params{"drain": map[string]any{"timeout": "1m"}}
	s.Desired.App.Upstreams = map[string]renderer.Upstream{"control_plane": {App: "cp"}}
	s.MustCreate()
	return k
}

func newAPIServer(s *sim) *apiServer {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(s.T, err)
	template := &x509.Certificate{DNSNames: []string{"kubernetes"}, NotAfter: time.Now().AddDate(1, 0, 0)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(s.T, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(s.T, err)
	certificatePEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})

	k := &apiServer{sim: s, connections: make(chan net.Conn), nodes: map[string]*kubeNode{}, testPods: map[string]bool{}}
	k.kubeconfig, err = clientcmd.Write(api.Config{
		CurrentContext: "admin",
		Contexts:       map[string]*api.Context{"admin": {Cluster: "test", AuthInfo: "admin"}},
		Clusters:       map[string]*api.Cluster{"test": {CertificateAuthorityData: certificatePEM}},
		AuthInfos:      map[string]*api.AuthInfo{"admin": {ClientCertificateData: certificatePEM, ClientKeyData: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})}},
	})
	must(s.T, err)
	server := &http.Server{Handler: k, ReadHeaderTimeout: time.Minute}
	go func() {
		_ = server.Serve(tls.NewListener(k, &tls.Config{
			Certificates:           []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}},
			SessionTicketsDisabled: true, // net.Pipe has no buffer, so sending a ticket could block
		}))
	}()
	s.T.Cleanup(func() { _ = server.Close() })
	return k
}

// checkNodes checks that the Nodes match the App's instances, and that no Node is cordoned.
func (k *apiServer) checkNodes() {
	want := k.Names()
	k.nodesMu.Lock()
	defer k.nodesMu.Unlock()
	if got := slices.Sorted(maps.Keys(k.nodes)); !slices.Equal(got, want) {
		k.Violated("the Nodes are %v, want %v", got, want)
	}
	for name, n := range k.nodes {
		if n.cordoned {
			k.Violated("%s is cordoned", name)
		}
	}
}

func (k *apiServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	k.nodesMu.Lock()
	defer k.nodesMu.Unlock()
	name := strings.TrimPrefix(r.URL.Query().Get("fieldSelector"), "spec.nodeName=")
	for known := range k.nodes {
		if slices.Contains(strings.Split(r.URL.Path, "/"), known) {
			name = known
		}
	}
	switch n := k.nodes[name]; {
	case r.URL.Path == "/readyz", r.URL.Path == "/version":
		fmt.Fprint(w, `{"gitVersion": "v1.1.0"}`)
	case strings.HasPrefix(r.URL.Path, "/api/v1/namespaces/kube-system/pods"):
		k.serveTestPod(w, r, string(body))
	case n == nil:
		http.NotFound(w, r)
	case r.URL.Path == "/api/v1/pods" && n.drained:
		fmt.Fprint(w, `{}`)
	case r.URL.Path == "/api/v1/pods":
		fmt.Fprintf(w, `{"items": [{"metadata": {"namespace": "n", "name": %q, "ownerReferences": [{"kind": "ReplicaSet", "controller": true}]}}]}`, name)
	case r.Method == http.MethodPost: // eviction
		n.drained = n.cordoned
	case r.Method == http.MethodPatch:
		n.cordoned = strings.Contains(string(body), `"unschedulable":true`)
	case r.Method == http.MethodDelete:
		if !n.drained {
			k.Violated("the Node %s was deleted before it was drained", name)
		}
		if k.testPods[name] {
			k.Violated("the Node %s was deleted before its test pod", name)
		}
		delete(k.nodes, name)
	default:
		fmt.Fprintf(w, `{"metadata": {"name": %q, "annotations": {"homelab-ops/cordoned": %q}}, "spec": {"unschedulable": %t},
			"status": {"conditions": [{"type": "Ready", "status": "True"}], "nodeInfo": {"kubeletVersion": %q}}}`,
			name, map[bool]string{true: "true"}[n.cordoned], n.cordoned, n.version)
	}
}

var testPodName = regexp.MustCompile(`homelab-ops-test-([\w-]+)`)

func (k *apiServer) serveTestPod(w http.ResponseWriter, r *http.Request, body string) {
	switch node := testPodName.FindStringSubmatch(r.URL.String() + " " + body)[1]; {
	case r.Method == http.MethodPost:
		k.testPods[node] = true
	case !k.testPods[node]:
		fmt.Fprint(w, `{}`)
	case r.Method == http.MethodDelete:
		k.testPods[node] = false
	default:
		fmt.Fprint(w, `{"items": [{"status": {"podIP": "192.0.2.1"}}]}`)
	}
}

// ReadFiles implements renderer.Prober.
func (k *apiServer) ReadFiles(context.Context, string, ...string) ([]byte, error) {
	return k.kubeconfig, nil
}

// Dial implements renderer.Prober.
func (k *apiServer) Dial(context.Context, renderer.Target, int) (net.Conn, error) {
	client, server := net.Pipe()
	k.connections <- server
	return client, nil
}

// Accept implements net.Listener.
func (k *apiServer) Accept() (net.Conn, error) {
	if conn, open := <-k.connections; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (k *apiServer) Close() error {
	close(k.connections)
	return nil
}

// Addr implements net.Listener.
func (*apiServer) Addr() net.Addr { return &net.TCPAddr{} }
