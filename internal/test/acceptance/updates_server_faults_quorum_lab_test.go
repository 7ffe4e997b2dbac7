//go:build lab

package acceptance_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
)

// clusteredApps have one replica each. During an update, Galera and etcd then need both instances for a quorum.
const clusteredApps = `
locals {
  environment = { RELEASE = %q }
  rollout     = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "1s" }
}
resource "homelabops_app" "db" {
  name               = "db"
  type               = "galera"
  image              = "galera/bookworm"
  version            = "10.11.18"
  replicas           = 1
  environment        = local.environment
  rollout            = local.rollout
  volumes            = { data = { path = "/var/lib/mysql", retain = false, local = true, local_reason = "a test" } }
  secrets_wo         = { root = "secret" }
  secrets_wo_version = 1
}
resource "homelabops_app" "cp" {
  name               = "cp"
  type               = "k8s-control-plane"
  image              = "k8s-server/` + newK8s + `"
  replicas           = 1
  environment        = local.environment
  rollout            = local.rollout
  secrets_wo         = { token = "secret" }
  secrets_wo_version = 1
}
resource "homelabops_app" "w" {
  name               = "w"
  type               = "k8s-worker"
  image              = "k8s-agent/` + newK8s + `"
  replicas           = 1
  environment        = local.environment
  rollout            = local.rollout
  upstreams          = { control_plane = { app = homelabops_app.cp.id } }
  secrets_wo         = { token = "secret" }
  secrets_wo_version = 1
}
`

// serverFaultsWithGaleraAndKubernetes uses the faults that can interrupt a change of membership.
func serverFaultsWithGaleraAndKubernetes(t *testing.T) {
	t.Parallel()
	s := newPrivateScene(t, "galera/bookworm", "k8s-server/"+newK8s, "k8s-agent/"+newK8s)
	o := deployForFaults(t, s, "m1", clusteredApps, map[string]int{"db": 1, "cp": 1, "w": 1})
	o.in("db", "mariadb -e 'create database d; create table d.t (n int primary key); insert into d.t values (7)'")
	const get = "/usr/local/bin/kubelet get /api/v1/"
	namespace := o.in("cp", get+"namespaces/kube-system")
	o.damage = func() (all []string) {
		if got := o.in("db", `mariadb -Ne "select n from d.t; show status like 'wsrep_cluster_size'"`); got != "7\nwsrep_cluster_size\t1" {
			all = append(all, fmt.Sprintf("Galera answers %q, want the row 7 and one member", got))
		}
		if got := o.in("cp", get+"namespaces/kube-system"); got != namespace {
			all = append(all, fmt.Sprintf("the namespace kube-system is %s, want %s", got, namespace))
		}
		var nodes struct{ Items []kubeObject }
		o.do(json.Unmarshal([]byte(o.in("cp", get+"nodes")), &nodes))
		there := o.tagged()
		wrong := func(n kubeObject) bool { return n.Spec.Unschedulable || there[n.Metadata.Name].status != "Running" }
		if len(nodes.Items) != 2 || slices.ContainsFunc(nodes.Items, wrong) {
			all = append(all, fmt.Sprintf("the Nodes are %+v, and the instances are %v", nodes.Items, there))
		}
		return all
	}
	o.roles() // the provider must not be connected to the leader
	o.updateDuringEach(bursts, leaderKilled)
}
