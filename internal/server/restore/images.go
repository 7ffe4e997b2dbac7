package restore

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// NeededImages returns the downloaded images that any restore point needs. Projects may share their images, so it looks at all of them.
func (s *Store) NeededImages(ctx context.Context) (map[string]bool, error) {
	pools, err := fleet.Pools(ctx, s.Volumes.Incus, s.Volumes.KnownPools...)
	if err != nil {
		return nil, err
	}
	images := map[string]bool{}
	for _, pool := range pools {
		snapshots, err := s.Incus.UseTarget("").GetAllStoragePoolVolumeSnapshots(ctx, pool.Name)
		if err != nil {
			return nil, err
		}
		addImages(images, snapshots)
	}
	return images, nil
}

// ImagesOf returns the downloaded images of the restore points that have a snapshot on a volume of an App.
func (s *Store) ImagesOf(ctx context.Context, a inventory.App) (map[string]bool, error) {
	images := map[string]bool{}
	for _, v := range withVolumes(nil, mountsOf(a)) {
		snapshots, err := s.snapshotsOf(ctx, v.place(), v.Name)
		if err != nil {
			return images, err
		}
		addImages(images, snapshots)
	}
	return images, nil
}

func addImages(images map[string]bool, snapshots []incus.StorageVolumeSnapshot) {
	for _, one := range snapshots {
		if p, _ := parseRecord(one.Description); p != nil {
			for _, fingerprint := range p.images() {
				images[fingerprint] = true
			}
		}
	}
}

// PointOf returns the owner of a snapshot's restore point, and the downloaded images that it needs. owner is empty for any other snapshot.
func PointOf(snapshot incus.StorageVolumeSnapshot) (owner string, images []string) {
	p, _ := parseRecord(snapshot.Description)
	if p == nil {
		return "", nil
	}
	return p.Owner, p.images()
}
