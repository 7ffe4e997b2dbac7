package restore

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// A return to a restore point needs the images that the Apps had at that time. This file finds those among the images that the server has downloaded,
// so that they aren't deleted while a restore point needs them.

// NeededImages returns the fingerprints of the downloaded images that any restore point needs. It searches all projects, because projects may share
// their images.
func (s *Store) NeededImages(ctx context.Context) (map[string]bool, error) {
	pools, err := fleet.Pools(ctx, s.Volumes.Incus, s.Volumes.KnownPools...)
	if err != nil {
		return nil, err
	}
	images := map[string]bool{}
	for _, pool := range pools {
		snapshots, err := s.Incus.UseTarget(anyNode).GetAllStoragePoolVolumeSnapshots(ctx, pool.Name)
		if err != nil {
			return nil, err
		}
		addImages(images, snapshots)
	}
	return images, nil
}

// ImagesOf returns the fingerprints of the downloaded images that the restore points on an App's volumes need.
func (s *Store) ImagesOf(ctx context.Context, a inventory.App) (map[string]bool, error) {
	images := map[string]bool{}
	for _, v := range appendUnique(nil, mountsOf(a)) {
		snapshots, err := s.snapshotsOf(ctx, v.location(), v.Name)
		if err != nil {
			return images, err
		}
		addImages(images, snapshots)
	}
	return images, nil
}

// addImages adds the fingerprints of the downloaded images that the records in the snapshots' descriptions name.
func addImages(images map[string]bool, snapshots []incus.StorageVolumeSnapshot) {
	for _, one := range snapshots {
		if p, _ := parseRecord(one.Description); p != nil {
			for _, fingerprint := range p.downloadedImages() {
				images[fingerprint] = true
			}
		}
	}
}

// PointOf returns the owner of the restore point that a snapshot belongs to, and the fingerprints of the downloaded images that it needs. owner is
// empty if the snapshot has no record.
func PointOf(snapshot incus.StorageVolumeSnapshot) (owner string, images []string) {
	p, _ := parseRecord(snapshot.Description)
	if p == nil {
		return "", nil
	}
	return p.Owner, p.downloadedImages()
}
