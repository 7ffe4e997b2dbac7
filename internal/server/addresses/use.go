package addresses

import (
	"cmp"
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Use is how full the pool of a network is. Its JSON is part of the output of `homelabops status`.
type Use struct {
	Name   string `json:"name"`
	Subnet Subnet `json:"subnet"`
	Used   int    `json:"used_addresses"`
	Size   int    `json:"addresses"`
}

func (u Use) String() string {
	return fmt.Sprintf("%s, %d of %d addresses used", u.Subnet, u.Used, u.Size)
}

// Percent returns the used part.
func (u Use) Percent() int { return 100 * u.Used / u.Size }

// ReadUses returns the networks of a project, whose instances are given.
func ReadUses(ctx context.Context, server *incus.Client, instances []incus.Instance) (all []Use, err error) {
	profiles, err := server.GetProfiles(ctx)
	if err != nil {
		return nil, fmt.Errorf("could not list the profiles: %w", err)
	}

	for _, profile := range profiles {
		l := In(profile)
		if l == nil || l.Project != cmp.Or(server.Project(), "default") {
			continue
		}
		seen := l.Observe(instances)
		all = append(all, Use{l.Network, l.Subnet, len(l.Reconcile(seen, l.Unseen(seen)).Holders), len(l.Subnet.Pool())})
	}
	return all, nil
}
