package volume

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file manages common volumes, which belong to a stack and can be mounted by all its services, unlike the volumes of a single App. It also
// contains general functions for finding and tagging volumes.

// OfOwner returns the common volumes of the stack named owner, keyed by volume name. If a name exists in several pools or on several nodes, the
// volume that more instances and profiles use wins, and a tie is an error.
func (s *Store) OfOwner(ctx context.Context, owner string) (map[string]Stored, error) {
	volumes, err := s.Where(ctx, nil, NamesOf(owner), func(v Stored) bool { return v.Config[app.KeyStack] == owner })
	slices.SortStableFunc(volumes, func(a, b Stored) int { return len(b.UsedBy) - len(a.UsedBy) })

	all := map[string]Stored{}
	for _, v := range volumes {
		switch other, isDuplicate := all[v.Name]; {
		case v.Name != owner+"-"+v.Config[app.KeyVolume]: // skip copies, which have the same tags under another name
		case isDuplicate && len(other.UsedBy) == len(v.UsedBy):
			return nil, fmt.Errorf("%s and %s both have the volume %s. Rename or delete the outdated one", other.Location, v.Location, v.Name)
		case !isDuplicate:
			all[v.Name] = v
		}
	}
	return all, err
}

// Named returns the volumes in all pools whose names are selected by names. If the client isn't allowed to list the pools, Named searches
// s.KnownPools and extraPools.
func (s *Store) Named(ctx context.Context, extraPools []string, names incus.Names) (all []Stored, err error) {
	pools, err := fleet.Pools(ctx, s.Incus, slices.Concat(s.KnownPools, extraPools)...)
	for _, pool := range pools {
		volumes, err := s.InPool(ctx, pool.Name, names)
		if err != nil {
			return nil, err
		}
		all = append(all, volumes...)
	}
	return all, err
}

// Where is like Named, but returns only the volumes for which matches returns true.
func (s *Store) Where(ctx context.Context, extraPools []string, names incus.Names, matches func(Stored) bool) ([]Stored, error) {
	all, err := s.Named(ctx, extraPools, names)
	return slices.DeleteFunc(all, func(v Stored) bool { return !matches(v) }), err
}

// commonTags returns the Incus configuration of a common volume: its tags and its size.
func commonTags(v renderer.Volume) map[string]string {
	config := map[string]string{app.KeyFormat: app.FormatTag, app.KeyStack: v.Common.Owner, app.KeyVolume: v.Common.Key}
	return inventory.Patched(config, map[string]string{app.KeyDockerName: v.Common.Named, "size": v.Size}) // Named is the name that Docker would use
}

// noETag makes an update unconditional.
const noETag = ""

// Tag sets configuration keys of a volume. An empty value removes the key. Tag sends no request if nothing would change.
func (s *Store) Tag(ctx context.Context, v Stored, tags map[string]string) error {
	put := v.Put()
	put.Config = inventory.Patched(put.Config, tags)
	if maps.Equal(put.Config, v.Config) {
		return nil
	}
	return s.at(v.Location).UpdateStoragePoolVolume(ctx, v.Pool, v.Name, put, noETag)
}

// DeleteUnused deletes a volume if this apply has created it and no instance uses it.
func (s *Store) DeleteUnused(ctx context.Context, v Stored) error {
	if len(v.UsedBy) > 0 || v.Config[app.KeyRun] != s.Run { // s.Run is the ID of this apply
		return nil
	}
	return s.deleteCreated(ctx, s.at(v.Location), v.Pool, v.Name)
}
