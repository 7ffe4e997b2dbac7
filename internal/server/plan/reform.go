package plan

import (
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// A cluster can't return to earlier data in place, because the members with newer data would overwrite it. So a new cluster forms on the earlier
// data while the old one still serves. The clients then move over, and the volumes of the old cluster become a restore point.

// Reforms reports whether the plan replaces a cluster as a whole.
func (p Plan) Reforms() bool { return len(p.Former) > 0 }

// reform makes p the plan for the return of a cluster.
func (p *Plan) reform(kind renderer.Renderer, want Request, seen inventory.App) {
	p.Forming = true
	p.Strategy = BlueGreen
	p.Downtime = "the time to stop the old cluster and to switch traffic"
	p.Change = version.Same
	for _, key := range seen.Keys() {
		p.Former = append(p.Former, seen.Replicas[key].Retired...)
		if i := seen.Replicas[key].Active; i != nil {
			p.Former = append(p.Former, i)
		}
	}

	generation := seen.NewestGeneration() + 1 // the same for all, so that it tells the two clusters apart
	for _, known := range want.Prior.Generations {
		generation = max(generation, known+1)
	}
	for _, replica := range want.ReplicaList() {
		p.Tasks = append(p.Tasks, Task{
			Replica: replica, Action: Create, Generation: generation, Instance: want.instanceName(p.Class, replica.Key, generation, nil),
			Steps: formation, Reasons: []string{"returns to restore point " + p.RestorePoint},
		})
	}

	if why := reformRefusal(kind, want, seen); why != "" {
		p.Strategy, p.Reason = Refused, why
	}
}

// reformRefusal returns why a cluster can't return to a restore point now; empty if it can.
func reformRefusal(kind renderer.Renderer, want Request, seen inventory.App) string {
	const allStop = "a return stops all members of the cluster, but %s. Bring the node back, or remove it from the Incus cluster"
	for _, key := range seen.Keys() {
		if why := seen.Replicas[key].Offline; why != "" {
			return fmt.Sprintf(allStop, why)
		}
	}
	for _, replica := range want.ReplicaList() {
		if why := nodeOffline(seen, replica.Node); why != "" {
			return fmt.Sprintf(allStop, why)
		}
	}

	switch class, _ := ClassOf(kind, want.App); {
	case len(seen.Hidden) > 0:
		return fmt.Sprintf(allStop, "the node of "+inventory.Joined(seen.Hidden)+" is offline")
	case seen.Upgrading():
		return "a major upgrade is unfinished. First apply without restore_point"
	case !class.Rolls():
		return "an apply can't both return to a restore point and reduce a cluster to one replica. Apply these changes separately"
	}
	return ""
}

// reformTexts describes the return of a cluster.
func (p Plan) reformTexts() []string {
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
