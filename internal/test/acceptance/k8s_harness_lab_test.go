//go:build lab

package acceptance_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

const oldK8s, newK8s = "1.33.4", "1.34.3"

// kube is a Kubernetes cluster with the real API server and etcd. Its API is at the stage's listen address.
type kube struct {
	*stage
	tf         *cli
	kubeconfig string
	http       *http.Client
}

// kubeObject has the fields of Kubernetes objects that tests read.
type kubeObject struct {
	Metadata struct {
		Name, DeletionTimestamp, ResourceVersion string
	}
	Spec struct {
		NodeName      string
		Unschedulable bool
	}
	Status struct{ Conditions []kubeCondition }
}

type kubeCondition struct{ Type, Status string }

func (o kubeObject) available() bool {
	return slices.Contains(o.Status.Conditions, kubeCondition{"Ready", "True"}) && o.Metadata.DeletionTimestamp == ""
}

func newKube(t *testing.T) *kube {
	s := newStage(t)
	return &kube{stage: s, tf: s.cli()}
}

func (k *kube) app(name, kind, image string, replicas int, more []string) string {
	return fmt.Sprintf(`
resource "homelabops_app" %q {
  name               = %[1]q
  type               = %q
  image              = %q
  replicas           = %d
  secrets_wo         = { token = "secret" }
  secrets_wo_version = 1
  rollout            = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "1s" }
  %s
}
`, name, kind, k.Image(k.t, image), replicas, strings.Join(more, "\n  "))
}

// servers returns a configuration with the control plane "cp".
func (k *kube) servers(version string, replicas int, more ...string) string {
	endpoint := fmt.Sprintf("endpoint = { listen_address = %q, ports = [{ listen = 6443 }] }", k.listen)
	return k.provider() + k.app("cp", "k8s-control-plane", "k8s-server/"+version, replicas, append(more, endpoint))
}

// workers returns the App "w".
func (k *kube) workers(version string, replicas int, more ...string) string {
	return k.app("w", "k8s-worker", "k8s-agent/"+version, replicas, append(more, "upstreams = { control_plane = { app = homelabops_app.cp.id } }"))
}

func (k *kube) check(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

// logIn reads the credentials from an instance.
func (k *kube) logIn(instance string) {
	k.logInWith(instance + "/etc/rancher/k3s/k3s.yaml")
}

func (k *kube) logInWith(file string) {
	k.kubeconfig = strings.ReplaceAll(k.incus("file", "pull", file, "-"), "127.0.0.1", k.listen)
	config, err := clientcmd.RESTConfigFromKubeConfig([]byte(k.kubeconfig))
	k.check(err)
	secure, err := rest.TLSConfigFor(config)
	k.check(err)
	k.http = &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
}

func (k *kube) url(path string) string { return "https://" + k.listen + ":6443" + path }

func (k *kube) create(path, yaml string, arguments ...any) error {
	response, err := k.http.Post(k.url(path), "application/yaml", strings.NewReader(fmt.Sprintf(yaml, arguments...)))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusCreated {
		return fmt.Errorf("POST %s: %s", path, text)
	}
	return nil
}

func (k *kube) delete(path string) {
	k.t.Helper()
	request, err := http.NewRequestWithContext(k.t.Context(), http.MethodDelete, k.url(path), nil)
	k.check(err)
	response, err := k.http.Do(request)
	k.check(err)
	k.check(response.Body.Close())
}

func (k *kube) list(path string) []kubeObject {
	k.t.Helper()
	response, err := k.http.Get(k.url(path))
	k.check(err)
	defer response.Body.Close()
	var list struct{ Items []kubeObject }
	k.check(json.NewDecoder(response.Body).Decode(&list))
	return list.Items
}

// hasNodes checks that exactly these instances and Nodes exist, and that no Node is cordoned.
func (k *kube) hasNodes(want ...string) {
	k.t.Helper()
	k.check(k.has(want...))
	var got []string
	for _, n := range k.list("/api/v1/nodes") {
		if got = append(got, n.Metadata.Name); n.Spec.Unschedulable {
			k.t.Errorf("%s is cordoned", n.Metadata.Name)
		}
	}
	if !slices.Equal(got, want) {
		k.t.Fatalf("the Nodes are %v, want %v", got, want)
	}
}

// waitForPods waits until exactly this many pods with a label are available on the given Nodes.
func (k *kube) waitForPods(label string, want int, nodes ...string) {
	k.t.Helper()
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(500 * time.Millisecond) {
		pods := slices.DeleteFunc(k.list("/api/v1/pods?labelSelector="+label), func(p kubeObject) bool {
			return !p.available() || !slices.Contains(nodes, p.Spec.NodeName)
		})
		if len(pods) == want {
			return
		}
		if time.Now().After(end) {
			k.t.Fatalf("%d pods with the label %s are available on %v, want %d", len(pods), label, nodes, want)
		}
	}
}

// repeat calls do() at intervals, until the returned function is called or the test ends.
func (k *kube) repeat(interval time.Duration, do func()) (end func()) {
	ctx, cancel := context.WithCancel(k.t.Context())
	var group sync.WaitGroup
	group.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(interval) {
			do()
		}
	})
	k.t.Cleanup(group.Wait)
	return func() { cancel(); group.Wait() }
}

// write keeps creating ConfigMaps. The returned function checks that no acknowledged write was lost.
func (k *kube) write() (end func()) {
	const path = "/api/v1/namespaces/default/configmaps"
	sent, missing := 0, map[string]bool{}
	stop := k.repeat(100*time.Millisecond, func() {
		sent++
		if name := fmt.Sprint("write-", sent); k.create(path, "metadata: {name: %s}", name) == nil {
			missing[name] = true
		}
	})
	return func() {
		stop()
		acknowledged := len(missing)
		for _, o := range k.list(path) {
			delete(missing, o.Metadata.Name)
		}
		k.t.Logf("%d of %d writes acknowledged, %d lost", acknowledged, sent, len(missing))
		if acknowledged == 0 || len(missing) > 0 {
			k.t.Errorf("%d writes were acknowledged, and these are lost: %v", acknowledged, missing)
		}
	}
}

// voters asks an instance for etcd's voting members and returns their instance names, sorted. It returns nil if the instance doesn't
// respond.
func (k *kube) voters(instance string) (names []string) {
	const client = "/var/lib/rancher/k3s/server/tls/etcd/client"
	list, _ := k.Incus(context.Background(), "exec", "--project", k.project, instance, "--", "etcdctl", "--endpoints=https://127.0.0.1:2379",
		"--insecure-skip-tls-verify", "--cert="+client+".crt", "--key="+client+".key", "member", "list")
	for line := range strings.Lines(list) {
		if strings.HasSuffix(line, ", false\n") {
			names = append(names, strings.TrimSuffix(strings.Split(line, ", ")[2], "-0123abcd"))
		}
	}
	slices.Sort(names)
	return names
}

func (k *kube) hasVoters(want ...string) {
	k.t.Helper()
	if got := k.voters(want[0]); !slices.Equal(got, want) {
		k.t.Fatalf("the voters of etcd are %v, want %v", got, want)
	}
}

// says checks the error in the output of the CLI.
func (k *kube) says(output string, texts ...string) {
	k.t.Helper()
	_, output, _ = strings.Cut(output, "Error: ")
	k.t.Log(output)
	for _, text := range texts {
		if !words(text).MatchString(output) {
			k.t.Errorf("the error does not contain %q", text)
		}
	}
}

func (k *kube) planFails(config string) string {
	k.t.Helper()
	k.tf.write(config)
	out, err := k.tf.w.Plan(k.t.Context())
	return k.tf.expect(1, out, err)
}
