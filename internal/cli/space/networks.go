package space

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// networkItems returns an item for each homelabops_network, with a note on how many of its addresses are in use.
func networkItems(ctx context.Context, server *incus.Client) (all []Item, err error) {
	project, err := inventory.ReadProject(ctx, server, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	uses, err := addresses.ReadUses(ctx, server, project.Instances)
	for _, use := range uses {
		all = append(all, Item{Kind: "network", Name: use.Name, Note: use.String()})
	}
	return all, err
}
