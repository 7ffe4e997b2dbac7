package volume

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// OfOwner returns the common volumes of a group of Apps, by name.
func (s *Store) OfOwner(ctx context.Context, owner string) (map[string]Stored, error) {
	pools, err := fleet.Pools(ctx, s.Incus, s.KnownPools...)
	if err != nil {
		return nil, err
	}
	all := map[string]Stored{}
	for _, pool := range pools {
		volumes, err := s.Incus.GetStoragePoolVolumes(ctx, pool.Name, incus.StorageVolumesFilter{})
		if err != nil && !errors.Is(err, incus.ErrNotFound) {
			return nil, fmt.Errorf("could not list the volumes of pool %q: %w", pool.Name, err)
		}
		for _, v := range volumes {
			if v.Config[app.KeyStack] != owner || v.Name != owner+"-"+v.Config[app.KeyVolume] {
				continue
			}
			if other, twice := all[v.Name]; twice {
				if len(other.UsedBy) == len(v.UsedBy) {
					return nil, fmt.Errorf("the pools %q and %q both have the volume %s. Rename or delete the outdated one", other.Pool, pool.Name, v.Name)
				}
				if len(other.UsedBy) > len(v.UsedBy) {
					continue
				}
			}
			all[v.Name] = Stored{v, placeOf(pool.Name, v.Location)}
		}
	}
	return all, nil
}

// Tag sets tags of a volume.
func (s *Store) Tag(ctx context.Context, v Stored, tags map[string]string) error {
	put := v.Put()
	if put.Config = inventory.Patched(put.Config, tags); maps.Equal(put.Config, v.Config) {
		return nil
	}
	return s.at(v.Place).UpdateStoragePoolVolume(ctx, v.Pool, v.Name, put, "")
}

// DeleteUnused deletes a volume that this apply has created, unless an instance has it.
func (s *Store) DeleteUnused(ctx context.Context, v Stored) error {
	if len(v.UsedBy) > 0 || v.Config[app.KeyRun] != s.Run {
		return nil
	}
	return s.deleteNew(ctx, s.at(v.Place), v.Pool, v.Name)
}
