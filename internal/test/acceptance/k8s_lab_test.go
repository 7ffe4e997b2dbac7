//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// TestLabKubernetesExamples applies both examples with one replica per App. The lab's images replace the installation of k3s.
func TestLabKubernetesExamples(t *testing.T) {
	k := newKube(t)
	example := func(name string, images ...string) string {
		text, err := os.ReadFile("../../../examples/apps/" + name + "/main.tf")
		k.check(err)
		config := firstBlocks.ReplaceAllString(string(text), "")
		for _, image := range images {
			config = strings.Replace(config, "images:debian/13/cloud", k.Image(t, image), 1)
		}
		return strings.NewReplacer("= 3\n", "= 1\n", "local.privileges", "{}", "203.0.113.7", k.listen).Replace(config)
	}
	cluster := k.provider() + example("k8s-control-plane", "k8s-server/"+newK8s, "k8s-agent/"+newK8s)
	k.check(k.tf.w.Write("token.auto.tfvars", `token = "secret"`))
	k.tf.apply(cluster)
	k.logIn("k3s-server-g0")

	instances, err := k.tf.w.Instances(t.Context())
	k.check(err)
	k.incus("profile", "create", "kubernetes")
	k.incus("profile", "set", "kubernetes", "environment.SERVER="+instances["k3s-server"]["0"].IPv4)
	k.check(k.tf.w.Write("cluster.auto.tfvars", fmt.Sprintf(`cluster = { token = "secret", kubeconfig = %q }`, k.kubeconfig)))
	workers := example("k8s-worker", "k8s-agent/"+oldK8s)
	k.tf.apply(cluster + workers)
	k.says(k.planFails(cluster+strings.ReplaceAll(workers, oldK8s, "1.35.0")), "1.35.0 is newer than v"+newK8s)
	k.tf.plans(cluster+strings.ReplaceAll(workers, oldK8s, newK8s), "drain")
	k.tf.apply("")
	k.hasNodes("k3s-agent-g0", "k3s-server-g0", "worker-g1")
	k.tf.settled()
	k.tf.destroy()
	k.check(k.has())
}

func TestLabKubernetesControlPlaneKeepsQuorumAndWrites(t *testing.T) {
	k := newKube(t)
	k.tf.apply(k.servers(oldK8s, 3) + k.workers(oldK8s, 1))
	k.logIn("cp-0-g0")
	k.says(k.planFails(k.servers(oldK8s, 3)+k.workers(newK8s, 1)), "Change refused", "Upgrade the control plane to 1.34 first")

	upgraded := k.servers(newK8s, 3) + k.workers(newK8s, 1)
	checks := 0
	endWrites := k.write()
	endChecks := k.repeat(time.Second, func() {
		list, _ := k.Incus(context.Background(), "list", "--project", k.project, "--format=csv", "--columns=n", "cp-", "status=running")
		running := strings.Fields(list)
		for _, instance := range running {
			voters := k.voters(instance) // a linearizable read, which needs a quorum
			if voters == nil {
				continue
			}
			checks++
			// A new instance may have started after the list was read.
			stopped := func(name string) bool { return strings.HasSuffix(name, "-g0") && !slices.Contains(running, name) }
			if len(voters) < 3 || len(voters) > 4 || slices.ContainsFunc(voters, stopped) {
				t.Errorf("the voters are %v, and these instances run: %v", voters, running)
			}
			return
		}
		t.Errorf("none of %v has a quorum", running)
	})
	k.tf.apply(upgraded)
	endChecks()
	endWrites()
	t.Logf("%d checks found a quorum", checks)
	k.hasVoters("cp-0-g1", "cp-1-g1", "cp-2-g1")
	k.hasNodes("cp-0-g1", "cp-1-g1", "cp-2-g1", "w-g1")
	k.tf.settled()
}

func TestTortureKubernetes(t *testing.T) {
	t.Parallel()
	sample.One(t, map[string]func(*testing.T){
		"control plane faults": controlPlaneFaults, "deleted replicas": forgetsDeletedReplicas, "external etcd": followsAnExternalEtcd,
	})
}

func controlPlaneFaults(t *testing.T) {
	k := newKube(t)
	k.tf.apply(k.servers(oldK8s, 1))
	k.logIn("cp-g0")
	end := k.write()

	t.Log("A new instance creates its own cluster.")
	k.says(k.tf.fails(k.servers(oldK8s, 1, `environment = { JOIN = "init" }`)), "Rolled back", "has created another cluster")
	t.Log("A new instance becomes a voter, but runs the wrong version.")
	k.says(k.tf.fails(k.servers(oldK8s, 1, `version = "1.33.5"`, `environment = { A = "1" }`)), "Rolled back", "runs version v1.33.4 instead of 1.33.5")
	k.hasVoters("cp-g0")
	k.hasNodes("cp-g0")

	t.Log("A member is down.")
	k.tf.apply(k.servers(oldK8s, 3))
	k.incus("exec", "cp-1-g0", "--", "sh", "-c", "kill -STOP $(pidof etcd)")
	k.says(k.tf.fails(k.servers(oldK8s, 3, `environment = { A = "1" }`)), "Change refused", "would risk the quorum")
	k.hasNodes("cp-1-g0", "cp-2-g0", "cp-g0")

	t.Log("Its instance is deleted.")
	k.incus("delete", "--force", "cp-1-g0")
	k.tf.apply(k.servers(oldK8s, 3))
	k.hasVoters("cp-1-g1", "cp-2-g0", "cp-g0")

	t.Log("A Node outside Terraform is too old for the next release. If all servers are stopped, only the apply can see that.")
	k.check(k.create("/api/v1/nodes", "{metadata: {name: pi}, status: {nodeInfo: {kubeletVersion: v1.30.1}}}"))
	k.says(k.planFails(k.servers(newK8s, 3)), "Node pi", "Upgrade the worker to 1.31")
	k.incus("stop", "--force", "--all")
	output := k.tf.fails(k.servers(newK8s, 3))
	if !strings.Contains(output, "Warning: Cluster members are down") {
		t.Errorf("the plan has no warning about the stopped servers:\n%s", output)
	}
	k.says(output, "Change refused", "could not create new instances", "Node pi")
	k.hasVoters("cp-1-g1", "cp-2-g0", "cp-g0")
	k.delete("/api/v1/nodes/pi")

	k.tf.apply(k.servers(oldK8s, 1))
	k.hasVoters("cp-g0")
	k.hasNodes("cp-g0")
	end()
}

// forgetsDeletedReplicas scales down by exactly the replicas whose instances were deleted by hand.
func forgetsDeletedReplicas(t *testing.T) {
	k := newKube(t)
	k.tf.apply(k.servers(oldK8s, 5))
	k.logIn("cp-0-g0")
	k.incus("delete", "--force", "cp-3-g0", "cp-4-g0")
	k.tf.apply(k.servers(oldK8s, 3))
	k.hasVoters("cp-0-g0", "cp-1-g0", "cp-2-g0")
	k.hasNodes("cp-0-g0", "cp-1-g0", "cp-2-g0")
}

func followsAnExternalEtcd(t *testing.T) {
	k := newKube(t)
	config := func(version, compaction string) string {
		return k.servers(version, 1, "upstreams = { etcd = { app = homelabops_app.dcs.id } }",
			`params = { restart = ["sh", "-c", "kill -9 $(cat /run/service.pid); until sleep 1; /usr/local/bin/kubelet get /readyz; do :; done"] }`) +
			k.app("dcs", "etcd", "etcd/trixie", 1, []string{`version = "3.5.16"`, fmt.Sprintf("params = { auto_compaction = %q }", compaction)})
	}
	k.tf.apply(config(oldK8s, "1h"))
	k.logIn("cp-g0")
	end := k.write()
	k.tf.apply(config(newK8s, "2h"))
	end()
	k.check(k.has("cp-g1", "dcs-g1"))
	k.tf.settled()
}
