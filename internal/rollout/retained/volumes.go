package retained

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// VolumesToDelete returns the names of the volumes whose data Destroy would delete.
func (store Store) VolumesToDelete(ctx context.Context, name string) ([]string, error) {
	seen, err := inventory.Reader{Incus: store.engine.Incus, Clock: store.engine.Clock, States: inventory.NoStates}.List(ctx, name)
	if err != nil {
		return nil, err
	}
	return store.engine.VolumesOf(seen).ToDelete(ctx)
}

// GoneVolumes returns the names of the volumes that some former instances have mounted, and that the server no longer has.
func (store Store) GoneVolumes(ctx context.Context, former []*inventory.Instance) (names []string) {
	for _, i := range former {
		for device, mounted := range i.Mounts {
			_, _, err := store.engine.Incus.UseTarget(i.LocationOf(device).Node).GetStoragePoolVolume(ctx, mounted.Pool, mounted.Volume)
			if errors.Is(err, incus.ErrNotFound) {
				names = append(names, mounted.Volume)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Orphans returns the names of leftover volumes: no instance uses them, and they should have been deleted with the App.
func (store Store) Orphans(ctx context.Context, a inventory.App) ([]string, error) {
	return store.engine.VolumesOf(a).Orphans(ctx)
}

// ReplacedVolumes returns the volumes with the data that major upgrades of an App have kept.
func (store Store) ReplacedVolumes(ctx context.Context, a inventory.App) ([]volume.Stored, error) {
	return store.engine.VolumesOf(a).Replaced(ctx)
}
