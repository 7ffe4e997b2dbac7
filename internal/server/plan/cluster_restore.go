package plan

import (
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file plans how a clustered App, such as etcd, goes back to a restore point. Its data can't be restored in place, because members with newer
// data would overwrite it. Instead, a new cluster is formed from the restore point while the old cluster still serves. Traffic then switches to the
// new cluster, and the volumes of the old cluster are kept as a restore point.

// ReplacesCluster reports whether the plan replaces a whole cluster with a new one that is formed from a restore point.
func (p Plan) ReplacesCluster() bool { return len(p.Former) > 0 }

// planClusterRestore fills in p with the tasks that form the new cluster, or marks p as Refused if that is not possible now.
func (p *Plan) planClusterRestore(kind renderer.Renderer, want Request, observed inventory.App) {
	p.Forming = true
	p.Strategy = BlueGreen
	p.Downtime = "the time to stop the old cluster and to switch traffic"
	p.Change = version.Same
	for _, key := range observed.Keys() {
		p.Former = append(p.Former, observed.Replicas[key].Retired...) // replaced by an earlier apply, but not deleted yet
		if i := observed.Replicas[key].Active; i != nil {
			p.Former = append(p.Former, i)
		}
	}

	generation := observed.NewestGeneration() + 1  // all new members get the same generation, which tells the two clusters apart
	for _, known := range want.Prior.Generations { // Terraform's state also knows the generations of deleted instances
		generation = max(generation, known+1)
	}
	var noPredecessor *inventory.Instance // a new member doesn't take over the name of an old one
	for _, replica := range want.ReplicaList() {
		p.Tasks = append(p.Tasks, Task{
			Replica: replica, Action: Create, Generation: generation, Instance: want.instanceName(p.Class, replica.Key, generation, noPredecessor),
			Steps: formation, Reasons: []string{"returns to restore point " + p.RestorePoint},
		})
	}

	if why := whyCannotRestoreCluster(kind, want, observed); why != "" {
		p.Strategy, p.Reason = Refused, why
	}
}

// whyCannotRestoreCluster returns the reason why a cluster can't go back to a restore point now, or "" if it can.
func whyCannotRestoreCluster(kind renderer.Renderer, want Request, observed inventory.App) string {
	const allStop = "a return stops all members of the cluster, but %s. Bring the node back, or remove it from the Incus cluster"
	for _, key := range observed.Keys() {
		if why := observed.Replicas[key].Offline; why != "" {
			return fmt.Sprintf(allStop, why)
		}
	}
	for _, replica := range want.ReplicaList() {
		if why := nodeOffline(observed, replica.Node); why != "" {
			return fmt.Sprintf(allStop, why)
		}
	}

	switch class, _ := ClassOf(kind, want.App); {
	case len(observed.Hidden) > 0:
		return fmt.Sprintf(allStop, "the node of "+inventory.Joined(observed.Hidden)+" is offline")
	case observed.Upgrading():
		return "a major upgrade is unfinished. First apply without restore_point"
	case !class.AllowsRolling(): // with the desired number of replicas, the App is no longer a cluster
		return "an apply can't both return to a restore point and reduce a cluster to one replica. Apply these changes separately"
	}
	return ""
}

// describeClusterRestore describes the steps of the plan for the user.
func (p Plan) describeClusterRestore() []string {
	var old, next []string
	for _, i := range p.Former {
		old = append(old, i.Name)
	}
	for _, t := range p.Tasks {
		next = append(next, t.Instance)
	}

	return []string{
		"create " + inventory.Joined(next) + " with the data of restore point " + p.RestorePoint,
		"wait until they form a healthy cluster",
		"stop " + inventory.Joined(old),
		"switch traffic to the new cluster",
		"keep the volumes of the old cluster as a restore point, and delete its instances",
	}
}
