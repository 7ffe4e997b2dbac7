package monitor

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
)

// This file checks each homelabops_network. On a cluster, such a network needs a link on every node: a helper container that connects the node to the
// others. A link that is stopped or keeps crashing is reported like any other instance, so only missing links are detected here.

// checkNetworks raises an alert for each network that is running out of addresses or lacks a link, and returns the address usage of all networks.
// p.nodes must already be set.
func (m *Monitor) checkNetworks(ctx context.Context, p project, result pollResult) []addresses.Use {
	const scope = "(networks)"
	uses, err := addresses.ReadUses(ctx, m.Incus, p.Instances)
	result.unknownScopes[scope] = err != nil // an alert is not resolved while one of its scopes is unknown

	for _, use := range uses {
		subject, owner := "network "+use.Name, app.NetworkOwner(use.Name)
		if m.isFull(subject, use.Percent()) {
			text := fmt.Sprintf("%s is nearly full, and an update needs free addresses: %s", subject, use)
			result.alerts[subject] = Alert{Kind: kindFull, Text: text, Scopes: []string{scope}}
		}

		for _, node := range p.nodesWithoutLink(use.Name) {
			if m.isLocked(ctx, owner) {
				result.unknownScopes[ownerScope(owner)] = true
				continue
			}
			text := fmt.Sprintf("%s has no link on node %s. Run `terraform apply`", subject, node)
			result.alerts[subject+" on "+node] = Alert{Kind: kindDead, Text: text, Scopes: []string{scope, scopeNodes, ownerScope(owner)}, grace: deadGrace}
		}
	}
	return uses
}

// nodesWithoutLink returns the online nodes that have no link for a network.
func (p project) nodesWithoutLink(network string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.nodes)), func(node string) bool {
		isLink := func(raw incus.Instance) bool { return raw.Name == app.LinkName(network, node) }
		return p.nodes[node] != app.NodeOnline || slices.ContainsFunc(p.Instances, isLink)
	})
}
