package restore

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// Prune deletes restore points after a successful apply, so that each volume keeps `keep` of them. It returns the downloaded images
// that they needed, also after an error.
func (s *Store) Prune(ctx context.Context, changes []Change, keep int) (map[string]bool, error) {
	var present []Volume
	for _, c := range changes {
		var err error
		if c.Seen, err = s.readApp(ctx, c.Want.App.Name); err != nil { // volumes may have moved
			return nil, err
		}
		volumes, _, err := s.volumesAfter(ctx, c)
		if err != nil {
			return nil, err
		}
		present = append(present, volumes...)
	}
	all, err := s.read(ctx, changes[0].Owner(), present)
	if err != nil {
		return nil, err
	}
	images := map[string]bool{}
	for n, snapshots := range surplus(all, keep) {
		if len(snapshots) == 0 {
			continue
		}
		for _, fingerprint := range all[n].images() {
			images[fingerprint] = true
		}
		if err := s.delete(ctx, all[n], snapshots); err != nil {
			return images, err
		}
	}
	return images, nil
}

// surplus returns the snapshots to delete, for each of the restore points, which are sorted newest first. A restore point from before a
// return doesn't count until an update follows it. An incomplete one never counts.
func surplus(all []Point, keep int) [][]snapshot {
	var (
		result  = make([][]snapshot, len(all))
		kept    []Volume // once for each restore point that counts
		updated bool
	)
	full := func(one snapshot) bool {
		return len(slices.DeleteFunc(slices.Clone(kept), func(v Volume) bool { return !v.is(one.Volume) })) >= keep
	}
	for n, p := range all {
		switch {
		case !p.automatic():
			continue
		case p.leftover, p.Reason == SameImage:
			result[n] = p.snapshots
			continue
		case p.Reason == Return && !updated:
			continue
		}
		updated = true
		if p.Joint && slices.ContainsFunc(p.snapshots, full) {
			result[n] = p.snapshots
			continue
		}
		result[n] = slices.DeleteFunc(slices.Clone(p.snapshots), func(one snapshot) bool { return !full(one) })
		if p.complete() {
			kept = append(kept, p.Volumes...)
		}
	}
	return result
}

// NeededImages returns the downloaded images that the restore points of any App in the project need.
func (s *Store) NeededImages(ctx context.Context) (map[string]bool, error) {
	pools, err := fleet.Pools(ctx, s.Volumes.Incus, s.Volumes.KnownPools...)
	if err != nil {
		return nil, err
	}
	var all []volume.Stored
	for _, pool := range pools {
		volumes, err := s.Volumes.InPool(ctx, pool.Name)
		if err != nil {
			return nil, err
		}
		all = append(all, volumes...)
	}
	return s.imagesOn(ctx, all)
}

// ImagesOf returns the downloaded images of the restore points that have a snapshot on a volume of an App.
func (s *Store) ImagesOf(ctx context.Context, a inventory.App) (map[string]bool, error) {
	var all []volume.Stored
	for _, v := range withVolumes(nil, mountsOf(a)) {
		one := volume.Stored{Place: v.place()}
		one.Name = v.Name
		all = append(all, one)
	}
	return s.imagesOn(ctx, all)
}

func (s *Store) imagesOn(ctx context.Context, volumes []volume.Stored) (map[string]bool, error) {
	images := map[string]bool{}
	for _, v := range volumes {
		snapshots, err := s.snapshotsOf(ctx, v)
		if err != nil {
			return images, err
		}
		for _, one := range snapshots {
			if p, _ := parseRecord(one.Description); p != nil {
				for _, fingerprint := range p.images() {
					images[fingerprint] = true
				}
			}
		}
	}
	return images, nil
}
