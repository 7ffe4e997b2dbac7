package stack

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file finds the instances and volumes that a stack has on offline or evacuated nodes, and decides what a change does with them. A "copy" (type
// StrandedCopy) is everything that the stack has on one such node. The change can abandon a copy, which means continuing without it, and retire it once
// the node responds again, which deletes its instances.
//
// A fence is an Incus profile that can keep the instances on one node from starting after they were abandoned; see app.FenceName. The data node is the
// node with the stack's local volumes.

// readCopies sets c.Copies to the copies that earlier applies have abandoned, plus those found on nodes that are unavailable now.
func (c *Cluster) readCopies(
	ctx context.Context, e *rollout.Engine, stack string, services Services, volumes []volume.Classified, profiles []incus.Profile,
) error {
	recorded, err := inventory.ReadAbandoned(ctx, e.Incus)
	if err != nil {
		return err
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return err
	}

	for _, a := range recorded {
		if a.Stack == stack {
			c.Copies = append(c.Copies, StrandedCopy{Abandoned: a, WasAbandoned: true, StillRuns: slices.ContainsFunc(project.Abandoned, a.StillServes)})
		}
	}

	for _, n := range c.Nodes {
		node := n.Name
		// An evacuated data node gets no copy: the data could move to another node, but the stack could not return.
		isEvacuated := n.Status == app.NodeEvacuated && c.DataNode != node
		if !c.IsOffline(node) && !isEvacuated {
			continue
		}

		nodeCopy := StrandedCopy{Abandoned: inventory.Abandoned{Project: cmp.Or(e.Incus.Project(), "default"), Stack: stack, Node: node}, IsFenced: true}
		// Idles means that a fenced instance can boot without running its program. Like IsFenced, it is true until an instance shows otherwise.
		nodeCopy.Idles = true
		fenced := usersOf(profiles, nodeCopy.Fence().Name)
		for _, raw := range project.Instances {
			hasFence := slices.Contains(fenced, raw.Name)
			if raw.Location == node && (hasFence || services.mayOwnInstance(raw.Name)) {
				nodeCopy.Instances = append(nodeCopy.Instances, raw.Name)
				nodeCopy.IsFenced = nodeCopy.IsFenced && hasFence
				nodeCopy.Idles = nodeCopy.Idles && services.obeysFence(raw.Name)
			}
		}

		// The node only gets a StrandedCopy if the stack has instances or data there.
		needsCopy := len(nodeCopy.Instances) > 0 || c.DataNode == node
		for _, v := range volumes {
			if v.Node == node && v.State != volume.Abandoned {
				nodeCopy.Volumes = append(nodeCopy.Volumes, v.Name)
				// A superseded volume is outdated, but only the stack's instances show that, and not the volume itself.
				needsCopy = needsCopy || v.State == volume.Superseded
			}
		}
		if isEvacuated {
			// An evacuated node can only be abandoned if all instances of the stack there have the fence.
			needsCopy = len(nodeCopy.Instances) > 0 && nodeCopy.IsFenced && !services.anyUnfencedOn(node, fenced)
		}
		if needsCopy && !slices.ContainsFunc(c.Copies, func(other StrandedCopy) bool { return other.Node == node }) {
			c.Copies = append(c.Copies, nodeCopy)
		}
	}
	return nil
}

// usersOf returns the names of the instances that use the named profile.
func usersOf(profiles []incus.Profile, name string) (instances []string) {
	for _, profile := range profiles {
		for _, user := range profile.UsedBy {
			if u, err := url.Parse(user); err == nil && profile.Name == name {
				instances = append(instances, path.Base(u.Path))
			}
		}
	}
	return instances
}

// mayOwnInstance reports whether the named instance on an offline node may belong to one of the services.
func (all Services) mayOwnInstance(instance string) bool {
	return slices.ContainsFunc(all.Sorted(), func(s *Service) bool { return slices.Contains(s.Observed.Unreachable(), instance) })
}

// obeysFence reports whether the named instance obeys the fence by itself. Its launcher, the provider's program that starts the service inside the
// container, then idles instead of starting the service.
func (all Services) obeysFence(instance string) bool {
	return all.any(func(s *Service) bool {
		_, i := s.Observed.Find(instance)
		return i != nil && i.HeedsFence
	})
}

// anyUnfencedOn reports whether a service has an instance on the node that is not listed in fenced.
func (all Services) anyUnfencedOn(node string, fenced []string) bool {
	return all.any(func(s *Service) bool {
		return slices.ContainsFunc(s.Observed.Instances(), func(i *inventory.Instance) bool { return i.Node == node && !slices.Contains(fenced, i.Name) })
	})
}

// withoutCopies returns a clone of the services that omits the instances on the nodes of the given copies.
func (all Services) withoutCopies(copies []StrandedCopy) Services {
	rest := Services{}
	for name, s := range all {
		service := *s
		service.Observed.Replicas = map[string]*inventory.Replica{}
		for key, replica := range s.Observed.Replicas {
			staying := slices.DeleteFunc(replica.Instances(), func(i *inventory.Instance) bool {
				return slices.ContainsFunc(copies, func(c StrandedCopy) bool { return c.Node == i.Node })
			})
			switch {
			case len(staying) == len(replica.Instances()) && len(copies) > 0:
				// A rollout records its commit in a tag of one instance, which may be on an abandoned node. An interrupted rollout whose outcome is
				// therefore unknown counts as not committed.
				service.Observed.Replicas[key] = s.Observed.WithoutCommit(replica)
			case len(staying) == len(replica.Instances()):
				service.Observed.Replicas[key] = replica
			case len(staying) > 0:
				service.Observed.Replicas[key] = inventory.Arrange(staying) // build the replica from its remaining instances
			}
		}
		rest[name] = &service
	}
	return rest
}

// classifyCopies decides for each StrandedCopy whether the change abandons it, retires it, or is blocked by it (p.Outage). A node is only abandoned if no
// replica is placed there.
func (p *planner) classifyCopies() {
	for _, nodeCopy := range p.cluster.Copies {
		switch needed := p.placement.ServicesOn(nodeCopy.Node); {
		case nodeCopy.WasAbandoned && !p.cluster.IsOffline(nodeCopy.Node): // abandoned earlier, and the node is back or was removed
			p.copiesToRetire = append(p.copiesToRetire, nodeCopy)
		case nodeCopy.WasAbandoned: // abandoned earlier, and still offline
			p.abandonedNames = append(p.abandonedNames, nodeCopy.Instances...)
		case len(needed) > 0 || p.priorState == nil: // replicas are placed there, or the stack is new
			p.Outage = &Outage{Node: nodeCopy.Node, Offline: p.cluster.IsOffline(nodeCopy.Node), Services: needed, Pinned: p.Node != ""}
			p.Outage.Drained = slices.Contains(p.DrainNodes, nodeCopy.Node)
			p.Outage.HasData = nodeCopy.Node == p.placement.DataNode && p.cluster.DataNode == nodeCopy.Node
			if p.Outage.Drained {
				p.Outage.Obstacle = p.whyCannotDrain(nodeCopy)
			}
		case p.cluster.node(nodeCopy.Node).Status == app.NodeEvacuated: // the instances are stopped, and can be deleted right away
			p.copiesToAbandon = append(p.copiesToAbandon, nodeCopy)
			p.copiesToRetire = append(p.copiesToRetire, nodeCopy)
		default: // offline, so its instances can only be deleted by a later apply
			p.copiesToAbandon = append(p.copiesToAbandon, nodeCopy)
			p.abandonedNames = append(p.abandonedNames, nodeCopy.Instances...)
		}
	}
}

// recordsOf returns the copies in the form in which they are recorded on the server once they are abandoned.
func recordsOf(copies []StrandedCopy) []inventory.Abandoned {
	return mapSlice(copies, func(c StrandedCopy) inventory.Abandoned { return c.Abandoned })
}

// cleanupText describes the leftovers of earlier applies that the change cleans up, or returns "" if there are none.
func (c Change) cleanupText() string {
	switch {
	case len(c.copiesToRetire) > 0:
		return "the abandoned copy on " + c.copiesToRetire[0].Node
	case c.priorState != nil && c.cluster != nil && c.cluster.HasUnfinishedMove:
		return "the volumes of an interrupted move"
	}
	return ""
}

// copyWarnings warns about the copies that the change abandons or retires.
func (c Change) copyWarnings() (all app.Warnings) {
	for _, nodeCopy := range c.copiesToAbandon {
		if !c.cluster.IsOffline(nodeCopy.Node) {
			continue
		}
		all = append(all, app.Warningf(app.GivenUpTitle, "node %s is offline, and this apply goes on without what it has: %s. "+
			"Make sure that the node is really off, or its services keep running beside the new ones. When it boots again, they don't start. "+
			"The next apply then deletes them, and keeps their volumes under other names.", nodeCopy.Node, nodeCopy.contents()))
	}
	for _, nodeCopy := range c.copiesToRetire {
		text := fmt.Sprintf("node %s is back. This apply deletes the instances that were given up there, and keeps their volumes under other names.",
			nodeCopy.Node)
		if nodeCopy.StillRuns {
			text += " They STILL RUN, because the node was only cut off. Clients that reach them write to the old data, so apply now."
		}
		if !nodeCopy.Idles && c.cluster.node(nodeCopy.Node).Status == app.NodeEvacuated {
			text += " Apply before you run `incus cluster restore`, which would fail on them."
		}
		isInCluster := c.cluster.node(nodeCopy.Node).Architecture != "" // a removed node has only a name and a status
		if nodeCopy.WasAbandoned && len(nodeCopy.Instances)+len(nodeCopy.Volumes) > 0 && isInCluster {
			all = append(all, app.Warning{Title: app.OldCopyTitle, Text: text})
		}
	}
	return all
}

// contents lists the instances of the copy for a message, or its volumes if it has no instances.
func (c StrandedCopy) contents() string {
	if len(c.Instances) == 0 {
		return "the volumes " + inventory.Joined(c.Volumes)
	}
	return inventory.Joined(c.Instances)
}
