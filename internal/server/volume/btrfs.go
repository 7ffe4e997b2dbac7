package volume

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
)

// Once btrfs has received the snapshots of a volume from another pool or node, Incus 7.0.2 fails to send that volume again, in two ways:
//   - A refresh doesn't recognize the received snapshots, and treats each as new.
//   - A snapshot that arrived by a refresh loses its identity while it is sent, so the next snapshot can't find its parent.

// lacksParent matches both failures.
var lacksParent = regexp.MustCompile(`cannot find parent subvolume`)

// forgetOrigin replaces a copy with a clone of it, whose snapshots are its own. That copies no data. No instance may have the copy.
func (s *Set) forgetOrigin(ctx context.Context, c *dataCopy) error {
	at := s.store.at(c.to)
	isBtrfs := func(pool string) bool { return fleet.Find(s.store.Pools, pool).Driver == "btrfs" }
	if !isBtrfs(c.Pool) || !isBtrfs(c.from.Pool) {
		return nil
	}
	snapshots, err := snapshotNames(ctx, at, c.Pool, c.under)
	if err != nil || !slices.ContainsFunc(snapshots, func(name string) bool { return name != BaseSnapshot }) {
		return err
	}
	received, _, err := at.GetStoragePoolVolume(ctx, c.Pool, c.under)
	if err != nil {
		return err
	}

	clone := incus.StorageVolume{Name: cmp.Or(c.clone, withSuffix(c.under, "-clone")), Description: received.Description, Config: maps.Clone(received.Config)}
	delete(clone.Config, "volatile.uuid")
	op, err := s.here().CopyStoragePoolVolume(ctx, c.Pool, incus.StorageVolumeSource{Pool: c.Pool, Name: c.under, Location: c.to.Node}, clone)
	if err == nil {
		err = op.Wait(ctx)
	}
	if err != nil { // the limit of a project may count both. The next move then takes longer.
		s.store.Log(ctx, "keep the copy of volume "+c.Name+" as it has arrived", map[string]any{"error": err.Error()})
		return s.store.Discard(ctx, c.to, clone.Name)
	}

	if err := s.store.delete(ctx, at, c.Pool, c.under); err != nil {
		return errors.Join(err, s.store.Discard(ctx, c.to, clone.Name))
	}
	if c.inPlace {
		return at.RenameStoragePoolVolume(ctx, c.Pool, clone.Name, c.under)
	}
	c.under = clone.Name
	return nil
}

// sendWhole makes a new copy. If the source has arrived without forgetOrigin, each failure repairs one of its snapshots.
func (s *Set) sendWhole(ctx context.Context, c *dataCopy, source *incus.StorageVolume) error {
	err := s.send(ctx, c, source, false)
	if err == nil || !lacksParent.MatchString(err.Error()) {
		return err
	}

	s.store.Warn(leftBehind, "an earlier move has left volume %s with snapshots that Incus can send only at the second attempt. The first one may "+
		"have left subvolumes in the folders custom/migration.* of %s. Delete those with `btrfs subvolume delete`.", c.Name, c.to)
	snapshots, _ := snapshotNames(ctx, s.store.at(c.from), c.from.Pool, c.Name)
	for range snapshots {
		err = s.send(ctx, c, source, false)
		if err == nil || !lacksParent.MatchString(err.Error()) {
			break
		}
	}
	return err
}
