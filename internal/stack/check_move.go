package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// This file holds the checks and warnings for services that move to other nodes of a cluster. Volumes can move with them, but the folders and devices
// of a node cannot, and clients on other nodes may lose access.

// nodeChecker checks what a change requires of the nodes of a cluster.
type nodeChecker struct {
	change     Change
	builder    appBuilder   // the arguments and the placement of the replicas, based on the new images
	deployed   deployed     // the stack as it is on the server now
	deployment deploy.Stack // the stack as the apply will deploy it
	engine     *rollout.Engine

	findings *findings
}

// checkMove determines whether the stack's volumes must move to another node, checks that they can, and stores the result in c.findings.move.
func (c nodeChecker) checkMove(ctx context.Context) error {
	d := c.deployment
	for _, want := range d.Services {
		c.checkServerPaths(want)
	}

	c.findings.move = &move.Move{
		Stack: c.builder.Input.Name, Pools: d.Pools, Apps: mapSlice(d.Services, func(want plan.Request) string { return want.App.Name }),
		// What the stack has on unavailable nodes: the instances to give up now, and those given up earlier that can be deleted now.
		ToAbandon: recordsOf(c.change.copiesToAbandon), ToRetire: recordsOf(c.change.copiesToRetire),
	}

	// Volumes only move when the stack is created, or when an update stops all services. A rolling or a replacing update leaves services running.
	kind := c.change.Strategy.Kind
	if c.change.priorState != nil && !c.change.GetsNewInstances() {
		return nil
	}
	if err := c.warnOfClients(ctx); err != nil || kind == plan.StackRolling || kind == plan.StackReplace {
		return err
	}

	// Check returns a warning exactly if volumes have to move to the node that the placement has chosen for the data.
	warning, err := c.findings.move.Check(ctx, c.engine, c.builder.placement.DataNode, c.builder.cluster.Offline())
	if warning != nil {
		c.findings.move.To = c.builder.placement.DataNode
		c.findings.warnings.Add(*warning)
	}
	return err
}

// abandonsNode reports whether this change or an earlier one abandons an offline node, that is, continues without the instances there.
func (c Change) abandonsNode() bool { return len(c.copiesToAbandon)+len(c.abandonedNames) > 0 }

// Nodes returns the nodes of the service's active instances, sorted. The result is empty on a standalone server.
func (s *Service) Nodes() (nodes []string) {
	for _, replica := range s.Observed.Replicas {
		if replica.Active != nil && len(s.Observed.Nodes) > 0 {
			nodes = append(nodes, replica.Active.Node)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(nodes)))
}

// checkServerPaths handles a service that moves to another node and uses folders or devices of its node. It adds a warning, and makes the apply
// verify that the folders have files on the new node, so that the service doesn't start on an empty folder.
func (c nodeChecker) checkServerPaths(want plan.Request) {
	former := c.builder.formerNodes(want.App.Name)
	if len(former) == 0 || want.Replicas.PerNode {
		return
	}
	from, service := former[0], want.App.Config[app.KeyService]
	for _, to := range c.builder.placement.NodesOf(service) {
		if slices.Contains(former, to) || len(nodeResources(want.App.Devices)) == 0 {
			continue
		}
		c.findings.warnings.Addf("Folders and devices don't move", "service %s gets what node %s has as %s. Put them there before the apply.",
			service, to, strings.Join(nodeResources(want.App.Devices), ", "))
		for _, device := range want.App.Devices {
			source, isData := app.ServerDataPath(device)
			isData = isData && device[app.KeyShared] == "" // all nodes see the same files in shared storage
			if !isData {
				continue
			}
			// If the old node is lost with its data, and the folder is part of the backup, the restore fills it on the new node.
			comesFromBackup := c.change.losesData(c.deployed) && c.builder.RestoresBackup && c.builder.Backup.FolderOf(source) != ""
			if comesFromBackup {
				continue
			}

			folder := deploy.Folder{Path: source, Node: to, From: from, Refusal: refuse("service %s uses %s of node %s, but on node %s that is missing or "+
				"empty. Copy or mount it there. To start without its files, put any file into it", service, source, from, to)}
			if c.builder.cluster.IsOffline(from) {
				folder.From = "" // the apply can't check whether the folder is empty on the old node too
			}
			c.findings.foldersToVerify = append(c.findings.foldersToVerify, folder)
		}
	}
}

// checkImportNodes returns an error if a folder would be imported on a different node than the one on which a service currently uses it. The same
// path on another node is a different folder.
func (c nodeChecker) checkImportNodes() error {
	for _, one := range c.deployment.Imports {
		var nodes []string
		for _, s := range c.deployed.services.Sorted() {
			config, _ := s.Config()
			// An adopted folder has already been replaced by a volume, so the service no longer uses it.
			usesIt := func(use app.FolderUse) bool { return !use.Adopted && app.PathIsWithin(use.Path, path.Clean(one.From)) }
			isOnAllNodes := slices.Contains(s.SharedFolders, path.Clean(one.From)) // the folder is in shared storage
			if !isOnAllNodes && slices.ContainsFunc(app.FolderUses(c.builder.Input.Name, config.App.Devices), usesIt) {
				nodes = append(nodes, s.Nodes()...)
			}
		}

		// Imports run on the node with the stack's data.
		if len(nodes) > 0 && !slices.Contains(nodes, c.builder.placement.DataNode) && !c.builder.cluster.IsOffline(nodes[0]) {
			return refuse("a service uses %s of node %s, but that folder would be copied on node %s. "+
				"First apply the copy while node and drain_nodes leave the stack on %[2]s, and then move the stack",
				one.From, nodes[0], c.builder.placement.DataNode)
		}
	}
	return nil
}

// formerNodes returns the nodes on which the named App has run. If the App has no instances, it falls back to the instances on offline nodes, because
// an interrupted apply may have abandoned all of them.
func (b appBuilder) formerNodes(name string) []string {
	nodes := cmp.Or(b.existingServices[name], &Service{}).Nodes()
	for _, nodeCopy := range b.cluster.Copies { // what the stack has on each offline or evacuated node
		if len(nodes) == 0 && slices.ContainsFunc(nodeCopy.Instances, func(instance string) bool { return mayBelongTo(name, instance) }) {
			nodes = []string{nodeCopy.Node}
		}
	}
	return nodes
}

// mayBelongTo reports whether an instance may belong to an App. It can only go by the name, because nothing else is known about an instance on an
// offline node.
func mayBelongTo(app, instance string) bool { return strings.HasPrefix(instance+"-", app+"-") }

// warnOfClients warns about Apps and stacks that use a service of this stack but could not reach it from their node. This concerns stacks that are
// pinned to a node, because without an overlay network a bridge is local to its node.
func (c nodeChecker) warnOfClients(ctx context.Context) error {
	if c.builder.spansCluster || c.builder.Network.Uplink != "" { // all nodes can reach the stack
		return nil
	}
	project, err := inventory.ReadProject(ctx, c.engine.Incus, inventory.NoStates)
	if err != nil {
		return err
	}
	peers, err := c.builder.Network.Peers(ctx, c.engine.Incus, c.deployment.Layout) // the stacks that share a network with this one
	if err != nil {
		return err
	}
	var clients []string
	for _, raw := range project.Instances {
		uses := slices.ContainsFunc(c.change.Services, func(s ServiceChange) bool {
			return slices.Contains(slices.Collect(maps.Values(app.Uses(raw.Config))), s.Want.App.Name)
		})
		switch owner := app.StackOf(raw.Config); {
		case raw.Location == c.builder.Node || owner == c.builder.Input.Name: // on the stack's node, or part of the stack
		case slices.Contains(peers, owner):
			clients = append(clients, fmt.Sprintf("stack %s on %s", owner, raw.Location))
		case uses:
			clients = append(clients, fmt.Sprintf("App %s on %s", raw.Config[app.KeyApp], raw.Location))
		}
	}
	if len(clients) > 0 {
		c.findings.warnings.Addf("Clients can't follow", "a stack with the argument node is reached only from that node, here %s. "+
			"That leaves out %s. Move them there too. Or choose the node with a constraint in the Compose file, and remove the argument: "+
			"all nodes then reach the stack.",
			c.builder.Node, inventory.Joined(slices.Compact(slices.Sorted(slices.Values(clients)))))
	}
	return nil
}
