package volume

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// OfTask returns the volumes of the replica that a task of the plan changes. observed is the App as read from the server. node is the node of the
// replica's new instance, or empty if it isn't chosen yet.
func (s *Store) OfTask(observed inventory.App, t plan.Task, node string) *Set {
	current := t.Current
	if replica := observed.Replicas[t.Replica.Key]; replica != nil {
		current = cmp.Or(replica.Active, current) // the instance in the plan may lack details
	}
	// s.forming means that the new instances have to form the cluster first, and s.rolls that a replacement joins the old instance's cluster.
	adopts := slices.ContainsFunc(s.Volumes, func(v renderer.Volume) bool { return s.adopted[volumeKey{t.Replica.Key, v.Name}] != "" })
	joinsRunningCluster := (t.Action == plan.Create && !s.forming && !adopts) || (t.Action == plan.Replace && s.rolls)
	keepsInstance := !t.Creates()
	return s.Of(Replica{
		Key: t.Replica.Key, Node: node, Generation: t.Generation, Current: current, Candidate: t.Candidate,
		JoinsCluster: joinsRunningCluster, KeepsInstance: keepsInstance,
	})
}

// NewlyAttached returns the unshared volumes configured with `existing` that the new instance will mount and the current instance doesn't.
func (s *Set) NewlyAttached() []Stored {
	var all []Stored
	for _, v := range s.Unshared() {
		getsNewInstance := !s.KeepsInstance
		if v.Want.Existing != "" && getsNewInstance && s.Current.VolumeAt(v.Want.Name) != v.Name {
			all = append(all, Stored{incus.StorageVolume{Name: v.Name}, s.place(v)})
		}
	}
	return all
}

// DataNode returns the node that stores the replica's volumes in local pools, or "" if there are no such volumes. It returns an error if they are
// spread over several nodes.
func (s *Set) DataNode(ctx context.Context) (string, error) {
	// A cluster that returns to a restore point starts on clones of that restore point's volumes (its seeds), so their node counts.
	if node := s.seedNode(); node != "" {
		return node, nil
	}

	data, err := s.Data(ctx) // the locations of each unshared volume, by configured name
	if err != nil {
		return "", err
	}

	found := ""
	for _, v := range s.Unshared() {
		for _, at := range data[v.Want.Name] {
			switch {
			case at.Pool != v.Pool || at.Node == "": // in another pool, or reachable from all nodes
			case found != "" && found != at.Node:
				return "", fmt.Errorf("the volumes of replica %q are on several nodes (%s and %s), but must be on one. "+
					"Delete outdated volumes, and move the others to one node", s.Key, found, at.Node)
			default:
				found = at.Node
			}
		}
	}
	return found, nil
}
