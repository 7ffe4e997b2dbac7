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

// This file looks at each homelabops_network. A link that is dead or keeps crashing is a trouble like any other instance.

// lookAtNetworks returns the networks. It needs the nodes of the project.
func (m *Monitor) lookAtNetworks(ctx context.Context, p project, s sight) []addresses.Use {
	const scope = "(networks)"
	uses, err := addresses.ReadUses(ctx, m.Incus, p.Instances)
	s.unclear[scope] = err != nil

	for _, use := range uses {
		subject, owner := "network "+use.Name, app.NetworkOwner(use.Name)
		if m.isFull(subject, use.Percent()) {
			text := fmt.Sprintf("%s is nearly full, and an update needs free addresses: %s", subject, use)
			s.troubles[subject] = Alert{Kind: full, Text: text, Scopes: []string{scope}}
		}

		for _, node := range p.nodesWithoutLink(use.Name) {
			if m.isLocked(ctx, owner) {
				s.unclear[ofOwner(owner)] = true
				continue
			}
			text := fmt.Sprintf("%s has no link on node %s. Run `terraform apply`", subject, node)
			s.troubles[subject+" on "+node] = Alert{Kind: dead, Text: text, Scopes: []string{scope, allNodes, ofOwner(owner)}, grace: deadGrace}
		}
	}
	return uses
}

func (p project) nodesWithoutLink(network string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.nodes)), func(node string) bool {
		isLink := func(raw incus.Instance) bool { return raw.Name == app.LinkName(network, node) }
		return p.nodes[node] != app.NodeOnline || slices.ContainsFunc(p.Instances, isLink)
	})
}
