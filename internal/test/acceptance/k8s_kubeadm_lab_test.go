//go:build lab

package acceptance_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

const (
	deployments = "/apis/apps/v1/namespaces/default/deployments"
	budgets     = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
	budget      = "{metadata: {name: %s}, spec: {selector: {matchLabels: {%s}}, minAvailable: %d}}"
	deployment  = "{metadata: {name: %s}, spec: {replicas: %d, selector: {matchLabels: {%s}}, template: {metadata: {labels: {%[3]s}}, spec: {%s}}}}"
	// webContainers keeps a pod running until kube-proxy has stopped sending new connections to it.
	webContainers = "containers: [{name: web, image: " + podRegistry + "/web:1, lifecycle: {preStop: {sleep: {seconds: 5}}}, " +
		"readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 2, timeoutSeconds: 5}}]"
	webPods, webBudget = 4, 3
)

// TestLabKubeadmExample takes one cluster through all its steps, because a cluster takes minutes to create.
func TestLabKubeadmExample(t *testing.T) {
	k := newKubeadm(t)
	c := shape{version: oldK8s, servers: 1, workers: 2, deadline: "10m"}
	if sample.All() {
		c.servers, c.workers = 3, 3 // as in the example
	}
	for _, step := range []func(shape) shape{k.createCluster, k.refuseBrokenWorker, k.upgradeUnderLoad, k.stopAtPodsThatStay, k.cutPower} {
		began := time.Now()
		c = step(c)
		t.Logf("That took %s.", time.Since(began).Round(time.Second))
	}
	owners := k.onServerNode("kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "-n", "kube-system", "get", "secret", "kubeadm-certs",
		"-o", "jsonpath={.metadata.ownerReferences}")
	if strings.TrimSpace(owners) != "" {
		t.Errorf("each update needs the Secret kubeadm-certs, but it expires with %s", owners)
	}
	k.tf.settled()
	k.tf.destroy()
	k.check(k.has())
}

func (k *kubeadm) createCluster(c shape) shape {
	k.t.Log("kubeadm creates the cluster.")
	k.tf.apply(k.example(c))
	k.logInWith(k.instances("control")[0] + "/etc/kubernetes/admin.conf")
	k.hasNodes(k.instances("")...)
	k.check(k.create(deployments, deployment, "web", webPods, "app: web", webContainers))
	k.check(k.create(budgets, budget, "web", "app: web", webBudget))
	k.check(k.create("/api/v1/namespaces/default/services",
		"{metadata: {name: web}, spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, targetPort: 8080, nodePort: 30080}]}}"))
	k.servesByName()
	return c
}

// servesByName checks that each pod of the Deployment is ready, and reaches the Service by its name.
func (k *kubeadm) servesByName() {
	k.waitForPods("app", webPods, k.instances("worker")...)
	k.waitForPods("k8s-app%3Dkube-dns", 2, k.instances("")...)
	const get = "for try in $(seq 20); do timeout 3 wget -q -O - http://web/ && exit; sleep 1; done; exit 1"
	for _, p := range k.list("/api/v1/pods?labelSelector=app") {
		if p.available() {
			k.onServerNode("kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "exec", p.Metadata.Name, "--", "sh", "-c", get)
		}
	}
	for _, p := range k.list("/api/v1/namespaces/kube-system/pods") {
		if strings.HasPrefix(p.Metadata.Name, "homelab-ops-") {
			k.t.Errorf("the provider has left the pod %s", p.Metadata.Name)
		}
	}
}

func (k *kubeadm) onServerNode(command ...string) string {
	return k.incus(append([]string{"exec", k.instances("control")[0], "--"}, command...)...)
}

// underLoad checks that no request fails during a change, and returns the lowest number of ready pods.
func (k *kubeadm) underLoad(change func()) int {
	requests := load.Start(k.t.Context(), "http://"+k.address+"/", 2)
	end := k.watchPods("app")
	change()
	lowest := end()
	result := requests.Stop()
	k.t.Logf("%s; at least %d of %d pods were ready, and the budget requires %d", result, lowest, webPods, webBudget)
	if result.Sent == 0 || result.Failed > 0 || lowest < webBudget {
		k.t.Error("requests have failed, or too few pods were ready")
	}
	return lowest
}

func (k *kubeadm) refuseBrokenWorker(c shape) shape {
	k.t.Log("A new worker is Ready, but its runc doesn't work.")
	broken := c
	broken.files = `"/usr/local/sbin/runc" = { content = "#!/bin/sh\necho this runc is broken >&2\nexit 1\n", mode = "0755" }`
	broken.deadline = "90s"
	nodes := k.instances("")
	lowest := k.underLoad(func() {
		k.says(k.tf.fails(k.example(broken)), "Rolled back", "worker-0-g1 is Ready, but has not started the pod", "runc")
	})
	if lowest != webPods {
		k.t.Error("a pod was evicted")
	}
	k.hasNodes(nodes...)
	return c
}

func (k *kubeadm) upgradeUnderLoad(c shape) shape {
	k.t.Log("One apply upgrades the control plane, and then the workers.")
	c.version = newK8s
	old := k.instances("")
	// This pod returns to its Node after each eviction.
	k.check(k.create(deployments, deployment, "operator", 1, "operator: a", "nodeName: worker-0-g0, tolerations: [{operator: Exists}], "+webContainers))
	k.waitForPods("operator", 1, "worker-0-g0")
	idle := k.idleConnections()
	k.underLoad(func() {
		k.tf.apply(k.example(c))
		k.onServerNode("kubeadm", "upgrade", "node", "phase", "addon", "all") // as the guide says
		k.onServerNode("kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "-n", "kube-system", "rollout", "status", "--timeout=3m", "daemonset/kube-proxy")
		k.servesByName()
	})
	for _, connection := range idle {
		k.check(connection.SetReadDeadline(time.Now().Add(time.Second)))
		if _, err := io.ReadAll(connection); os.IsTimeout(err) {
			k.t.Errorf("nothing has closed the connection from %s through a deleted worker", connection.LocalAddr())
		}
	}
	nodes := k.instances("")
	k.hasNodes(nodes...)
	if len(nodes) != len(old) || slices.ContainsFunc(nodes, func(name string) bool { return slices.Contains(old, name) }) {
		k.t.Errorf("the Nodes were %v, and are %v", old, nodes)
	}
	running := k.onServerNode("kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "get", "nodes,daemonsets", "-A", "-o", "wide")
	if strings.Contains(running, oldK8s) || !strings.Contains(running, "kube-proxy:v"+newK8s) {
		k.t.Errorf("not everything is upgraded:\n%s", running)
	}
	return c
}

// idleConnections opens so many connections that some reach a pod on another worker than the endpoint's.
func (k *kubeadm) idleConnections() (all []net.Conn) {
	for range 16 {
		connection, err := net.DialTimeout("tcp", k.address+":80", time.Minute)
		k.check(err)
		k.t.Cleanup(func() { _ = connection.Close() })
		_, err = io.WriteString(connection, "GET / HTTP/1.1\r\nHost: web\r\n\r\n")
		k.check(err)
		all = append(all, connection)
	}
	return all
}

func (k *kubeadm) stopAtPodsThatStay(c shape) shape {
	k.t.Log("A budget that allows nothing and a pod without a controller stop an update.")
	workers := k.instances("worker")
	there := fmt.Sprintf("nodeName: %s, %s", workers[0], webContainers)
	k.check(k.create(deployments, deployment, "db", 1, "stuck: db", there))
	k.check(k.create(budgets, budget, "db-budget", "stuck: db", 1))
	k.check(k.create("/api/v1/namespaces/default/pods", "{metadata: {name: bare, labels: {stuck: bare}}, spec: {%s}}", there))
	k.waitForPods("stuck", 2, workers[0])
	c.files = `"/etc/changed" = { content = "1" }`
	c.arguments = `params = { drain = { timeout = "3s" } }`
	for range 2 {
		k.says(k.tf.fails(k.example(c)), "Apply failed", "not drained within 3s", "default/db-", "db-budget", "default/bare: no controller")
		k.hasNodes(k.instances("")...)
		if now := k.instances("worker"); len(now) != len(workers)+1 {
			k.t.Fatalf("the workers were %v, and are %v", workers, now)
		}
		k.waitForPods("stuck", 2, workers[0])
	}

	k.t.Log("force ends the drain. The same apply removes a replica whose instance was deleted.")
	k.incus("delete", "--force", workers[1])
	const secrets = "/api/v1/namespaces/kube-system/secrets"
	password := workers[1] + ".node-password.k3s"
	k.check(k.create(secrets, "metadata: {name: %s}", password))
	c.workers = 1
	c.arguments = `params = { drain = { timeout = "3s", grace = "1s", force = true } }`
	k.tf.apply(k.example(c))
	k.hasNodes(append(k.instances("control"), k.instances("worker")[0])...)
	k.waitForPods("stuck%3Dbare", 0, workers[0])
	if left := k.list(secrets + "?fieldSelector=metadata.name%3D" + password); len(left) > 0 {
		k.t.Errorf("the password of a deleted Node remains: %v", left)
	}
	return c
}

func (k *kubeadm) cutPower(c shape) shape {
	k.t.Log("All nodes lose their power, and start again.")
	k.incus("restart", "--force", "--all")
	// Until the kubelets have reported again, the API shows the pods as they were before.
	k.onServerNode("timeout", "300", "sh", "-c",
		"until kubectl --kubeconfig=/etc/kubernetes/admin.conf exec deployment/web -- timeout 3 wget -q -O - http://web/; do sleep 2; done")
	k.waitForPods("app", webPods, k.instances("worker")...)
	return c
}
