//go:build lab

package acceptance_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/registry"
)

// kubeadm is the cluster of examples/kubernetes. Its nodes are unprivileged containers, which can't change the kernel's settings.
type kubeadm struct {
	*kube
	mirror  string // URL of the programs and images
	address string // of the workers' endpoint
}

// podRegistry is a name that doesn't resolve. containerd sends the requests for all registries to the mirror.
const podRegistry = "registry.invalid"

func newKubeadm(t *testing.T) *kubeadm {
	k := &kubeadm{kube: newKube(t)}
	k.address = k.ForwardAddress(t)
	k.serveMirror()
	for _, name := range []string{"node.sh", "control-plane.sh", "worker.sh"} {
		k.tf.file(name, k.read(name))
	}
	k.tf.file("secrets.auto.tfvars", fmt.Sprintf("token = \"abcdef.0123456789abcdef\"\ncertificate_key = %q\n", strings.Repeat("5a", 32)))
	return k
}

func (k *kubeadm) read(name string) string {
	text, err := os.ReadFile("../../../examples/kubernetes/" + name)
	k.check(err)
	return string(text)
}

// slowPull makes a new worker Ready well before its kube-proxy runs, as with a real download.
const slowPull = 8 * time.Second

// tagOfKubeadm matches the images that the lab has in one version, for any tag.
var tagOfKubeadm = regexp.MustCompile(`^(/v2/(?:pause|coredns|etcd)/manifests/)[^:]+$`)

// serveMirror serves the programs of Kubernetes and the images of pods on the lab's bridge.
func (k *kubeadm) serveMirror() {
	builder := image.Builder{Log: os.Stdout}
	images := registry.Registry{Images: map[string]string{}}
	mux := http.NewServeMux()
	mux.HandleFunc("/v2/", func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path = tagOfKubeadm.ReplaceAllString(r.URL.Path, "${1}any")
		if r.Method == http.MethodHead && r.URL.Path == "/v2/kube-proxy/manifests/v"+oldK8s {
			time.Sleep(slowPull)
		}
		images.ServeHTTP(w, r)
	})
	for _, version := range []string{oldK8s, newK8s} {
		for _, recipe := range image.KubeadmImages(version) {
			built, err := builder.Build(k.t.Context(), recipe)
			k.check(err)
			images.Images[recipe.Official.Repository+":"+recipe.Official.Tag] = built.Directory
		}
		for _, program := range []string{"kubeadm", "kubelet", "kubectl"} {
			path, err := builder.KubernetesProgram(k.t.Context(), version, program)
			k.check(err)
			mux.HandleFunc("/v"+version+"/bin/linux/{architecture}/"+program, func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, path) })
		}
	}
	listener, err := net.Listen("tcp", k.Record().Subnet.Gateway().String()+":0")
	k.check(err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}}
	server.Start()
	k.t.Cleanup(server.Close)
	k.mirror = server.URL
}

// shape holds a test's changes to the example.
type shape struct {
	version          string
	servers, workers int
	// These are for the workers: more arguments, more entries of files, and healthy_deadline.
	arguments, files, deadline string
}

// example returns the example with the lab's addresses. It also writes an override file, with the mirror and shorter health gates.
func (k *kubeadm) example(c shape) string {
	mirror := fmt.Sprintf(`"/etc/containerd/certs.d/_default/hosts.toml" = { content = "[host.'%s']" }`, k.mirror)
	k.tf.file("override.tf", fmt.Sprintf(`
resource "homelabops_app" "control_plane" {
  replicas = %d
  files    = { %s }
  rollout  = { min_healthy_time = "1s", settle_time = "1s", healthy_deadline = "10m", drain_timeout = "0s" }
}
resource "homelabops_app" "workers" {
  replicas = %d
  files    = { %[2]s, %[4]s }
  rollout  = { min_healthy_time = "1s", settle_time = "1s", healthy_deadline = %q, drain_timeout = "1s" }
  %s
}
`, c.servers, mirror, c.workers, c.files, c.deadline, c.arguments))
	return k.provider() + strings.NewReplacer(
		"images:debian/13/cloud", k.Image(k.t, "debian/13/systemd"), "https://dl.k8s.io/release", k.mirror, "registry.k8s.io", podRegistry,
		"203.0.113.7", k.listen, "203.0.113.8", k.address, oldK8s, c.version,
	).Replace(firstBlocks.ReplaceAllString(k.read("main.tf"), ""))
}

// instances returns the names of the instances that start with prefix.
func (k *kubeadm) instances(prefix string) []string {
	return strings.Fields(k.incus("list", "--format=csv", "--columns=n", "^"+prefix+".*"))
}

// watchPods follows the ready pods with a label. The returned function reports the lowest number that there has been.
func (k *kube) watchPods(label string) (end func() int) {
	w := podWatch{ready: map[string]bool{}}
	path := "/api/v1/pods?labelSelector=" + label
	w.start(k, path)
	stop := k.repeat(200*time.Millisecond, func() { w.follow(k, path) })
	return func() int {
		stop()
		if !w.follow(k, path) {
			k.t.Fatalf("the watch has missed changes after version %s: %s", w.version, w.problem)
		}
		return w.lowest
	}
}

// podWatch sees every change of some pods, even while the API servers are replaced.
type podWatch struct {
	ready   map[string]bool
	lowest  int
	version string // of the last change
	problem string
}

func (w *podWatch) start(k *kube, path string) {
	response, err := k.http.Get(k.url(path))
	k.check(err)
	defer response.Body.Close()
	var list struct {
		Metadata struct{ ResourceVersion string }
		Items    []kubeObject
	}
	k.check(json.NewDecoder(response.Body).Decode(&list))
	for _, p := range list.Items {
		w.see(p)
	}
	w.lowest = len(w.ready)
	w.version = list.Metadata.ResourceVersion
}

func (w *podWatch) see(p kubeObject) {
	delete(w.ready, p.Metadata.Name)
	if p.available() {
		w.ready[p.Metadata.Name] = true
	}
	w.lowest = min(w.lowest, len(w.ready))
	w.version = p.Metadata.ResourceVersion
}

// follow reads the changes since the last call, for three seconds. It reports whether it has got them all.
func (w *podWatch) follow(k *kube, path string) bool {
	response, err := k.http.Get(k.url(path + "&watch=1&allowWatchBookmarks=true&timeoutSeconds=3&resourceVersion=" + w.version))
	if err != nil {
		w.problem = err.Error()
		return false
	}
	defer response.Body.Close()
	for events := json.NewDecoder(response.Body); events.More(); {
		var event struct {
			Type   string
			Object json.RawMessage
		}
		var p kubeObject
		if events.Decode(&event) != nil || json.Unmarshal(event.Object, &p) != nil || event.Type == "ERROR" {
			w.problem = response.Status + " " + string(event.Object)
			return false
		}
		if event.Type == "DELETED" {
			p.Status.Conditions = nil
		}
		w.see(p)
	}
	return true
}
