package addresses

import (
	"cmp"
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Use describes how much of a network's address pool is in use. Its JSON is part of the output of `homelabops status`.
type Use struct {
	Name   string `json:"name"`
	Subnet Subnet `json:"subnet"`
	Used   int    `json:"used_addresses"`
	Size   int    `json:"addresses"`
}

func (u Use) String() string {
	return fmt.Sprintf("%s, %d of %d addresses used", u.Subnet, u.Used, u.Size)
}

// Percent returns the share of the pool that is in use, rounded down.
func (u Use) Percent() int { return 100 * u.Used / u.Size }

// ReadUses returns the address usage of each homelabops_network in the client's project. instances must be all instances of that project.
func ReadUses(ctx context.Context, server *incus.Client, instances []incus.Instance) (all []Use, err error) {
	profiles, err := server.GetProfiles(ctx)
	if err != nil {
		return nil, fmt.Errorf("could not list the profiles: %w", err)
	}

	for _, profile := range profiles {
		table := FromProfile(profile)
		if table == nil || table.Project != cmp.Or(server.Project(), "default") {
			continue
		}
		inUse := table.Observe(instances)
		current := table.Reconcile(inUse, table.UnseenHolders(inUse)) // drops the allocations that no instance uses, in memory only
		all = append(all, Use{table.Network, table.Subnet, len(current.Holders), len(table.Subnet.Pool())})
	}
	return all, nil
}
