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

// This file has what a plan checks and says when services go to other nodes.

// nodeChecker checks what a change needs of the nodes of a cluster.
type nodeChecker struct {
	change     Change
	resolved   blueprint // see facts
	deployed   deployed
	deployment deploy.Stack
	engine     *rollout.Engine

	found *findings
}

// checkMove finds whether the data goes to another node, and what that needs.
func (c nodeChecker) checkMove(ctx context.Context) error {
	d := c.deployment
	for _, want := range d.Services {
		c.checkServerPaths(want)
	}

	c.found.move = &move.Move{
		Stack: c.resolved.Input.Name, Pools: d.Pools, Apps: each(d.Services, func(want plan.Request) string { return want.App.Name }),
		Abandons: recordsOf(c.change.abandons), Retires: recordsOf(c.change.retires),
	}

	kind := c.change.Strategy.Kind
	if c.change.prior != nil && !c.change.GetsInstances() {
		return nil
	}
	if err := c.warnOfClients(ctx); err != nil || kind == plan.StackRolling || kind == plan.StackReplace {
		return err
	}

	warning, err := c.found.move.Check(ctx, c.engine, c.resolved.placed.Data, c.resolved.cluster.Offline())
	if warning != nil {
		c.found.move.To = c.resolved.placed.Data
		c.found.warnings.Add(*warning)
	}
	return err
}

// givesUpNode reports whether this change or an earlier one goes on without an offline node.
func (c Change) givesUpNode() bool { return len(c.abandons)+len(c.reserved) > 0 }

// Nodes returns the nodes of the active instances of a service; none on a standalone server.
func (s *Service) Nodes() (nodes []string) {
	for _, replica := range s.Seen.Replicas {
		if replica.Active != nil && len(s.Seen.Nodes) > 0 {
			nodes = append(nodes, replica.Active.Node)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(nodes)))
}

// checkServerPaths keeps a service that changes its node from getting a new, empty folder there.
func (c nodeChecker) checkServerPaths(want plan.Request) {
	former := c.resolved.formerNodes(want.App.Name)
	if len(former) == 0 || want.Replicas.PerNode {
		return
	}
	from, service := former[0], want.App.Config[app.KeyService]
	for _, to := range c.resolved.placed.NodesOf(service) {
		if slices.Contains(former, to) || len(ofServer(want.App.Devices)) == 0 {
			continue
		}
		c.found.warnings.Addf("Folders and devices don't move", "service %s gets what node %s has as %s. Put them there before the apply.",
			service, to, strings.Join(ofServer(want.App.Devices), ", "))
		for _, device := range want.App.Devices {
			source, isData := app.ServerData(device)
			isData = isData && device[app.KeyShared] == ""
			if !isData || (c.change.losesData(c.deployed) && c.resolved.RestoresBackup && c.resolved.Backup.FolderOf(source) != "") {
				continue
			}
			folder := deploy.Folder{Path: source, Node: to, From: from, Refusal: refuse("service %s uses %s of node %s, but on node %s that is missing or "+
				"empty. Copy or mount it there. To start without its files, put any file into it", service, source, from, to)}
			if c.resolved.cluster.IsOffline(from) {
				folder.From = ""
			}
			c.found.folders = append(c.found.folders, folder)
		}
	}
}

// checkImportNodes refuses to import a folder on another node than the one on which a service uses it.
func (c nodeChecker) checkImportNodes() error {
	for _, one := range c.deployment.Imports {
		var nodes []string
		for _, s := range c.deployed.now.Sorted() {
			config, _ := s.Config()
			usesIt := func(use app.FolderUse) bool { return !use.Adopted && app.Within(use.Path, path.Clean(one.From)) }
			isEverywhere := slices.Contains(s.Shared, path.Clean(one.From))
			if !isEverywhere && slices.ContainsFunc(app.FolderUses(c.resolved.Input.Name, config.App.Devices), usesIt) {
				nodes = append(nodes, s.Nodes()...)
			}
		}

		if len(nodes) > 0 && !slices.Contains(nodes, c.resolved.placed.Data) && !c.resolved.cluster.IsOffline(nodes[0]) {
			return refuse("a service uses %s of node %s, but that folder would be copied on node %s. "+
				"First apply the copy while node and drain_nodes leave the stack on %[2]s, and then move the stack", one.From, nodes[0], c.resolved.placed.Data)
		}
	}
	return nil
}

// formerNodes returns where the App of a service has run. An interrupted apply may have abandoned all its instances.
func (b blueprint) formerNodes(name string) []string {
	nodes := cmp.Or(b.formerServices[name], &Service{}).Nodes()
	for _, found := range b.cluster.Copies {
		if len(nodes) == 0 && slices.ContainsFunc(found.Instances, func(instance string) bool { return mayBelongTo(name, instance) }) {
			nodes = []string{found.Node}
		}
	}
	return nodes
}

// mayBelongTo judges by the name of an instance, which is all that an offline node tells.
func mayBelongTo(app, instance string) bool { return strings.HasPrefix(instance+"-", app+"-") }

// warnOfClients names the Apps and stacks that use a service and would no longer reach it. Without the overlay, a bridge ends at its node.
func (c nodeChecker) warnOfClients(ctx context.Context) error {
	if c.resolved.spans || c.resolved.Network.Uplink != "" {
		return nil
	}
	project, err := inventory.ReadProject(ctx, c.engine.Incus, inventory.NoStates)
	if err != nil {
		return err
	}
	peers, err := c.resolved.Network.Peers(ctx, c.engine.Incus, c.deployment.Layout)
	if err != nil {
		return err
	}
	var clients []string
	for _, raw := range project.Instances {
		uses := slices.ContainsFunc(c.change.Services, func(s ServiceChange) bool {
			return slices.Contains(slices.Collect(maps.Values(app.Uses(raw.Config))), s.Want.App.Name)
		})
		switch owner := app.OwnerOf(raw.Config); {
		case raw.Location == c.resolved.Node || owner == c.resolved.Input.Name:
		case slices.Contains(peers, owner):
			clients = append(clients, fmt.Sprintf("stack %s on %s", owner, raw.Location))
		case uses:
			clients = append(clients, fmt.Sprintf("App %s on %s", raw.Config[app.KeyApp], raw.Location))
		}
	}
	if len(clients) > 0 {
		c.found.warnings.Addf("Clients can't follow", "a stack with the argument node is reached only from that node, here %s. "+
			"That leaves out %s. Move them there too. Or choose the node with a constraint in the Compose file, and remove the argument: "+
			"all nodes then reach the stack.",
			c.resolved.Node, inventory.Joined(slices.Compact(slices.Sorted(slices.Values(clients)))))
	}
	return nil
}
