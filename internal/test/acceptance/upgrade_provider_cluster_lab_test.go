//go:build lab

package acceptance_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

func TestOfficialUpgradeOnACluster(t *testing.T) {
	t.Parallel()
	sample.One(t, map[string]func(*testing.T){ // the tests in memory replay both
		"replicas":  func(t *testing.T) { newClusterUpgrade(t, recording.Latest).rollReplicas() },
		"abandoned": func(t *testing.T) { newClusterUpgrade(t, recording.Latest).retireAbandonedCopy() },
	})
}

// newClusterUpgrade is newStackUpgrade on a private cluster.
func newClusterUpgrade(t *testing.T, release string) *upgrade {
	t.Helper()
	c := newPrivateScene(t)
	c.ShareRegistry(t)

	u := newUpgrade(&stage{Lab: c.FirstMember(), t: t, project: c.project}, release)
	u.cluster = c
	u.copyProjects()
	return u
}

// rollReplicas lets an earlier provider spread a stack over the nodes, and update it. The present provider must restart no service, and
// then update the replicas.
func (u *upgrade) rollReplicas() {
	config := u.configIn("replicas.tf")
	answers := func(release string) {
		u.t.Helper()
		u.prints("swarm-db", fetch("web:8080/release"), release) // no replica is on its node
	}

	u.earlier.apply(config)
	u.now.file("terraform.tfvars", "release = 2\n")
	u.earlier.apply(config)
	u.record("replicas")

	u.checkOnlyAgentsAndLinksAreReplaced("homelabops_stack.swarm")
	answers("2")

	u.now.file("terraform.tfvars", "release = 1\n")
	says(u.t, u.now.applies(config), "Rolling update")
	answers("1")
}

// retireAbandonedCopy lets an earlier provider start a stack from its backup while its node is dead. The present provider must ignore the old
// copy, and keep its data when the node returns.
func (u *upgrade) retireAbandonedCopy() {
	t, c := u.t, u.cluster
	config := u.configIn("abandoned.tf")
	nas := &stage{Lab: u.Lab, t: t, project: c.Project(t)}
	variables := fmt.Sprintf("repository = %q\n", nas.restServer(`node = "m1"`))

	u.now.file("terraform.tfvars", variables)
	u.earlier.apply(config)
	u.inside("ledger-db", "echo first >/cache/rows")
	u.inside(theAgent+"-m3", "backup now")
	u.must(c.Crash("m3"))
	c.waitUntilOffline("m3")
	u.now.file("terraform.tfvars", variables+"node = \"m2\"\nrestore = \"latest\"\n")
	says(t, u.earlier.applies(config), "Node is given up")

	if changes := u.plannedChanges(); slices.Contains(changes, "homelabops_stack.ledger") {
		t.Errorf("while the node is dead, the upgrade of the provider changes %q", changes)
	}
	c.endFault("m3")
	u.record("abandoned") // Incus shows the instances of a node only while it is online

	before := u.processes()["ledger-db-on-m2"]
	says(t, u.now.applies(config), "Old copy is deleted", "volume ledger-db on node m3 is kept as old-ledger-db-")
	after := u.processes()
	if _, left := after["ledger-db"]; left || after["ledger-db-on-m2"] != before {
		t.Errorf("the old copy is left, or the new one was restarted: %v", after)
	}
	u.prints("ledger-db-on-m2", "cat /cache/rows", "first")
	isKept := func(v incus.StorageVolume) bool {
		return strings.HasPrefix(v.Name, "old-ledger-db-") && v.Location == "m3"
	}
	if volumes := u.volumes(); !slices.ContainsFunc(volumes, isKept) {
		t.Errorf("the old volume is not among %v", volumes)
	}
	u.now.settled()
}
