package stack

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// This file holds the checks for a stack in a cluster with offline nodes. The stack can "abandon" its instances on such a node and start new ones
// elsewhere, but only if the old and the new instances cannot interfere with each other. A StrandedCopy describes the instances and volumes on such a
// node. A fence is an Incus profile that keeps the old instances from starting when their node returns. Once the node is back, an apply "retires"
// the abandoned instances, that is, deletes them.

// Outage describes an offline or evacuated node that prevents the stack from being changed.
type Outage struct {
	Node     string
	Offline  bool     // false if the node is evacuated
	Services []string // the services that are placed on the node
	Pinned   bool     // the argument `node` pins the stack to this node
	Drained  bool     // the node is in the provider's drain_nodes
	HasData  bool     // the node has the volumes of the stack
	Obstacle string   // why the stack can't leave the node, although it is in drain_nodes
}

// findOutage returns an Outage if a replica is on a node that is evacuated or unreachable, and nil otherwise.
func (all Services) findOutage() *Outage {
	for _, s := range all.Sorted() {
		for _, r := range s.Observed.Replicas {
			if i := cmp.Or(r.Active, r.Candidate); r.Offline != "" && i != nil { // r.Offline is set in both cases
				return &Outage{Node: i.Node, Offline: i.Unreachable(), Pinned: true}
			}
		}
	}
	return nil
}

// String describes the outage and tells the user what to do.
func (o Outage) String() string {
	switch {
	case !o.Offline && !o.Pinned && !o.Drained:
		return fmt.Sprintf("node %s is evacuated, so %s are stopped there. To start them, run `incus cluster restore %[1]s`. "+
			"To start them elsewhere, set drain_nodes = [%[1]q] in the provider", o.Node, "the replicas of "+inventory.Joined(o.Services))
	case !o.Offline:
		return fmt.Sprintf("its node %s is evacuated, so its services there are stopped. To start them, run `incus cluster restore %[1]s`", o.Node)
	case len(o.Services) == 0:
		return fmt.Sprintf("it has instances or volumes on node %s, which is offline. %s", o.Node, move.RemovalAdvice(o.Node))
	case o.Pinned:
		return fmt.Sprintf("its node %s is offline. Bring it back. If it stays down, set another node and backup.restore = \"latest\", "+
			"to start the stack from its backup", o.Node)
	case o.Obstacle != "":
		return fmt.Sprintf("node %s, which runs %s, is offline, and the stack can't leave it: %s. %s",
			o.Node, inventory.Joined(o.Services), o.Obstacle, move.RemovalAdvice(o.Node))
	}

	var lines []string
	if !o.Drained {
		lines = append(lines, fmt.Sprintf("drain_nodes = [%q] in the provider", o.Node))
	}
	if o.HasData {
		lines = append(lines, `backup.restore = "latest", because it has the volumes`)
	}
	text := fmt.Sprintf("node %s, which runs %s, is offline. Bring it back", o.Node, inventory.Joined(o.Services))
	if len(lines) == 0 {
		return text + ". No other node can take them"
	}
	return text + ". To go on without it, set " + strings.Join(lines, ", and ")
}

// checkNodes returns an error if a node that should run replicas is not online, or if a relevant node has changed its status since the plan was made.
func (b appBuilder) checkNodes(now fleet.Fleet) error {
	for _, n := range now.Nodes {
		hasReplicas := len(b.placement.ServicesOn(n.Name)) > 0
		switch atPlanTime := b.cluster.node(n.Name); {
		case hasReplicas && !n.Online() && atPlanTime.Status == n.Status:
			return refuse("its node %s is %s. Bring it back, and apply again", n.Name, n.Status)
		case atPlanTime.Status != n.Status && (b.spansCluster || hasReplicas || len(b.cluster.Copies) > 0):
			return refuse("node %s was %s when the plan was made, and is %s now. Run `terraform plan` again", n.Name, atPlanTime.Status, n.Status)
		}
	}
	for _, atPlanTime := range b.cluster.Nodes {
		if _, exists := now.Node(atPlanTime.Name); !exists && len(b.placement.ServicesOn(atPlanTime.Name)) > 0 {
			return refuse("node %s has left the cluster since the plan was made. Run `terraform plan` again", atPlanTime.Name)
		}
	}
	return nil
}

// checkAbandons returns an error if the change abandons instances on an offline node, and starting new ones elsewhere is unsafe.
func (c Change) checkAbandons() error {
	for _, nodeCopy := range c.copiesToAbandon {
		if why := c.whyCannotAbandon(nodeCopy); why != "" && c.cluster.IsOffline(nodeCopy.Node) {
			return refuse("it can't start elsewhere while node %s is offline: %s. %s", nodeCopy.Node, why, move.RemovalAdvice(nodeCopy.Node))
		}
	}
	return nil
}

// whyCannotDrain returns the reason why drain_nodes cannot take the stack off the node of nodeCopy. It returns "" if the stack only needs a restore
// or another node to go to.
func (b appBuilder) whyCannotDrain(nodeCopy StrandedCopy) string {
	if nodeCopy.Node == b.placement.DataNode && b.cluster.node(nodeCopy.Node).Evacuated {
		return "the data of an evacuated node is not given up"
	}
	return b.whyCannotAbandon(nodeCopy)
}

// whyCannotAbandon returns the reason why new instances must not start while the instances of nodeCopy still exist, or "" if they may.
func (b appBuilder) whyCannotAbandon(nodeCopy StrandedCopy) string {
	joinsNetwork := func(s compose.Service) bool { return s.App.Container.Options.Network.JoinedInstance != "" }
	switch {
	case b.Network.Uplink != "": // the stack is on an OVN overlay network
		return "OVN gives no address to a second instance"
	case !nodeCopy.IsFenced:
		return "an earlier provider has created its instances, so nothing would keep them from starting when that node returns"
	case slices.ContainsFunc(b.Project.Services, joinsNetwork):
		return "its services share a network by the name of an instance, which that node still has"
	}

	for _, s := range b.existingServices.Sorted() {
		if why := s.whyCannotStartElsewhere(nodeCopy.Node); why != "" {
			return why
		}
	}
	return ""
}

// whyCannotStartElsewhere returns the reason why the service must not start on another node, or "" if it may. An offline node may only be cut off from the
// cluster, so its instances may still write to storage that other nodes use too.
func (s *Service) whyCannotStartElsewhere(node string) string {
	for _, i := range s.Observed.Instances() {
		if i.Node == node && s.OwnsShare {
			return "if it is only cut off, service " + s.Name + " may still write to its share"
		}
		for _, m := range i.Mounts {
			if i.Node == node && !m.Local {
				return "if it is only cut off, it may still write to volume " + m.Volume + " in the shared pool"
			}
		}
	}
	return ""
}

// lostVolumes returns the names of the volumes whose service has lost its instances, and which are missing from the available nodes or are only
// partly restored.
func (c Change) lostVolumes(current deployed) (names []string) {
	for name, s := range c.existingServices {
		if now := current.services[name]; now == nil || now.Observed.First() == nil {
			names = append(names, s.Volumes...)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		stored, exists := current.volumes[name]
		return exists && stored.Config[app.KeyRestoring] == "" // a restore sets this tag, and the next successful apply removes it
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// losesData reports whether the stack has lost volumes together with a node: volumes are missing, and the change abandons a node or the stack spans the
// cluster. The result becomes Work.HasLostDataNode.
func (c Change) losesData(current deployed) bool {
	return len(c.lostVolumes(current)) > 0 && (c.abandonsNode() || c.spansCluster)
}

// checkLostData returns an error if services would start on empty volumes because their node is lost, unless the user has chosen to restore a backup
// or to start empty.
func (c Change) checkLostData(current deployed, dataNode string) error {
	lost := c.lostVolumes(current)
	hasAbandonedNode := c.abandonsNode()
	for _, nodeCopy := range c.copiesToRetire {
		// An earlier apply abandoned this node, and the placement now puts the data there again. If volumes are lost, the user has to choose between the
		// old data on that node and the backup.
		dataReturnsThere := nodeCopy.WasAbandoned && nodeCopy.Node == dataNode
		if len(lost) > 0 && !hasAbandonedNode && dataReturnsThere {
			return current.returnedNodeError(nodeCopy)
		}
	}

	switch {
	case !c.losesData(current) || c.RestoresBackup || c.StartsEmpty:
		return nil
	case c.Backup.To != "":
		return refuse("no node that it can use has the volumes %s. Set backup.restore = \"latest\" to start from its backup, or \"none\" to start empty",
			inventory.Joined(lost))
	}
	return refuse("no node that it can use has the volumes %s, and it has no backup. Bring their node back. If that is lost for good, "+
		"remove it with `incus cluster remove --force`, destroy the stack, and apply to start empty", inventory.Joined(lost))
}

// returnedNodeError returns the error for a node that came back after an interrupted apply had abandoned it. The message lists the commands that put the
// old instances back into use.
func (d deployed) returnedNodeError(nodeCopy StrandedCopy) error {
	var substitutes []string // the instances that were created in place of the abandoned ones
	for _, s := range d.services.Sorted() {
		for _, i := range s.Observed.Instances() {
			substituteSuffix := app.SubstituteName("", i.Node) // "-on-NODE", added because an abandoned instance had the usual name
			if strings.Contains(i.Name, substituteSuffix) {
				substitutes = append(substitutes, i.Name)
			}
		}
	}
	// Clearing these keys of the fence lets the old instances start again.
	commands := fmt.Sprintf("`incus profile set --project %s %s %s= %s= %s=`",
		nodeCopy.Project, nodeCopy.Fence().Name, app.KeyAbandoned, inventory.BootKey, nodeCopy.FenceKey())
	if nodeCopy.Idles { // the fence let the instances start, but without running their program
		commands += ". Stop those that run"
	}
	if len(substitutes) > 0 {
		commands = fmt.Sprintf("`incus delete --force --project %s %s`, and then %s", nodeCopy.Project, strings.Join(substitutes, " "), commands)
	}
	return refuse("an interrupted apply has given up its instances on node %s, which is back. To use them and their data again, run %s. "+
		"To go on from the backup, choose another node", nodeCopy.Node, commands)
}

// checkOfflineNodes returns an error if the change modifies the stack's network or firewall while any node is offline, because Incus does not allow that.
func (c nodeChecker) checkOfflineNodes(ctx context.Context, nodes fleet.Fleet) error {
	if len(nodes.Offline()) == 0 {
		return nil
	}
	same, err := c.builder.Network.Matches(ctx, c.engine.Incus, c.deployment.Layout)
	if err != nil || (same && !slices.ContainsFunc(c.deployment.Services, c.changesFirewall)) {
		return err
	}
	return NetworkIsFixed(nodes, "the services, their networks or their published ports change")
}

// changesFirewall reports whether the request changes which ports of the service are open to other machines.
func (c nodeChecker) changesFirewall(want plan.Request) bool {
	var present []string
	if now := c.deployed.services[want.App.Name]; now != nil && now.Observed.First() != nil {
		present = openPorts(app.PortsOf(now.Observed.First().Config))
	} else if before := c.change.privateState.Services[want.App.Name]; before != nil { // no instance can be read, so use the last refresh
		present = before.OpenPorts
	}
	return !slices.Equal(present, openPorts(want.App.Ports))
}

// openPorts returns the sorted target ports, as "protocol/port", that are published on an address other than loopback.
func openPorts(ports []app.Published) (open []string) {
	for _, p := range ports {
		if !p.Address.IsLoopback() {
			open = append(open, p.Protocol+"/"+p.TargetText())
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(open)))
}

// NetworkIsFixed returns inventory.ErrRefused if a node is offline, because networks cannot be changed then. why is the reason that the stack's
// network has to change, and begins the message.
func NetworkIsFixed(nodes fleet.Fleet, why string) error {
	if len(nodes.Offline()) == 0 {
		return nil
	}
	return refuse("%s, but Incus changes no network while a node is offline: %s. Bring the node back, or remove it from the cluster",
		why, inventory.Joined(nodes.Offline()))
}
