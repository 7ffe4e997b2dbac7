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

// OfOwner returns the common volumes of a group of Apps, by name.
func (s *Store) OfOwner(ctx context.Context, owner string) (map[string]Stored, error) {
	volumes, err := s.Where(ctx, nil, NamesOf(owner), func(v Stored) bool { return v.Config[app.KeyStack] == owner })
	all := map[string]Stored{}
	for _, v := range volumes {
		switch other, twice := all[v.Name]; {
		case v.Name != owner+"-"+v.Config[app.KeyVolume]:
		case twice && len(other.UsedBy) == len(v.UsedBy):
			return nil, fmt.Errorf("%s and %s both have the volume %s. Rename or delete the outdated one", other.Location, v.Location, v.Name)
		case !twice || len(other.UsedBy) < len(v.UsedBy):
			all[v.Name] = v
		}
	}
	return all, err
}

// Named returns the volumes of all pools that have some names. If the client can't list the pools, it searches the known ones and those in more.
func (s *Store) Named(ctx context.Context, more []string, names incus.Names) (all []Stored, err error) {
	pools, err := fleet.Pools(ctx, s.Incus, slices.Concat(s.KnownPools, more)...)
	for _, pool := range pools {
		volumes, err := s.InPool(ctx, pool.Name, names)
		if err != nil {
			return nil, err
		}
		all = append(all, volumes...)
	}
	return all, err
}

// Where returns those volumes of Named that match.
func (s *Store) Where(ctx context.Context, more []string, names incus.Names, matches func(Stored) bool) ([]Stored, error) {
	all, err := s.Named(ctx, more, names)
	return slices.DeleteFunc(all, func(v Stored) bool { return !matches(v) }), err
}

// commonTags returns the configuration of a common volume.
func commonTags(v renderer.Volume) map[string]string {
	config := map[string]string{app.KeyFormat: app.FormatTag, app.KeyStack: v.Common.Owner, app.KeyVolume: v.Common.Key}
	return inventory.Patched(config, map[string]string{app.KeyNamed: v.Common.Named, "size": v.Size})
}

// Tag sets tags of a volume.
func (s *Store) Tag(ctx context.Context, v Stored, tags map[string]string) error {
	put := v.Put()
	put.Config = inventory.Patched(put.Config, tags)
	if maps.Equal(put.Config, v.Config) {
		return nil
	}
	return s.at(v.Location).UpdateStoragePoolVolume(ctx, v.Pool, v.Name, put, "")
}

// DeleteUnused deletes a volume that this apply has created, unless an instance has it.
func (s *Store) DeleteUnused(ctx context.Context, v Stored) error {
	if len(v.UsedBy) > 0 || v.Config[app.KeyRun] != s.Run {
		return nil
	}
	return s.deleteNew(ctx, s.at(v.Location), v.Pool, v.Name)
}
