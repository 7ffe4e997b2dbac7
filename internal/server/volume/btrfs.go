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

// This file works around two bugs of Incus 7.0.2. Once btrfs has received a volume with snapshots from another pool or node, Incus fails to send that
// volume again:
//   - A refresh (an incremental copy) doesn't recognize the received snapshots, and treats each of them as new.
//   - A snapshot that arrived in a refresh loses its identity while it is sent, so the next snapshot can't find its parent.

// missingParentPattern matches the error message of both bugs.
var missingParentPattern = regexp.MustCompile(`cannot find parent subvolume`)

// replaceWithClone replaces a volume that was copied between btrfs pools with a local clone. The clone's snapshots don't count as received, so the
// volume can be moved again later. Cloning copies no data. The volume must not be attached to an instance.
func (s *Set) replaceWithClone(ctx context.Context, c *dataCopy) error {
	client := s.store.at(c.to)
	copyName := c.under // the name under which the copy has arrived
	isBtrfs := func(pool string) bool { return fleet.Find(s.store.Pools, pool).Driver == "btrfs" }
	if !isBtrfs(c.Pool) || !isBtrfs(c.from.Pool) {
		return nil
	}

	snapshots, err := snapshotNames(ctx, client, c.Pool, copyName)
	isPermanent := func(snapshot string) bool { return snapshot != BaseSnapshot } // BaseSnapshot is deleted after the move
	if err != nil || !slices.ContainsFunc(snapshots, isPermanent) {
		return err
	}
	received, _, err := client.GetStoragePoolVolume(ctx, c.Pool, copyName)
	if err != nil {
		return err
	}

	cloneName := cmp.Or(c.clone, withSuffix(copyName, "-clone")) // the move of a stack chooses this name in advance
	clone := incus.StorageVolume{Name: cloneName, Description: received.Description, Config: maps.Clone(received.Config)}
	delete(clone.Config, "volatile.uuid") // unique to each volume
	op, err := s.here().CopyStoragePoolVolume(ctx, c.Pool, incus.StorageVolumeSource{Pool: c.Pool, Name: copyName, Location: c.to.Node}, clone)
	if err == nil {
		err = op.Wait(ctx)
	}
	if err != nil {
		// The copy and its clone together may exceed the project's disk limit. The copy is usable as it is, but its next move takes longer.
		s.store.Log(ctx, "keep the copy of volume "+c.Name+" as it has arrived", map[string]any{"error": err.Error()})
		return s.store.Discard(ctx, c.to, clone.Name)
	}

	if err := s.store.delete(ctx, client, c.Pool, copyName); err != nil {
		return errors.Join(err, s.store.Discard(ctx, c.to, clone.Name))
	}
	if hadFinalName := c.inPlace; hadFinalName { // as in the move of a stack
		return client.RenameStoragePoolVolume(ctx, c.Pool, clone.Name, copyName)
	}
	c.under = clone.Name // the clone is now the copy, and gets its final name later
	return nil
}

// sendFullCopy copies a volume from scratch. If the source arrived in an earlier move and was not replaced with a clone, the copy can fail with
// missingParentPattern. Each such failure repairs one of the source's snapshots, so sendFullCopy retries up to once per snapshot.
func (s *Set) sendFullCopy(ctx context.Context, c *dataCopy, source *incus.StorageVolume) error {
	const onlyChanges = false
	err := s.send(ctx, c, source, onlyChanges)
	if err == nil || !missingParentPattern.MatchString(err.Error()) {
		return err
	}

	s.store.Warn(leftBehind, "an earlier move has left volume %s with snapshots that Incus can send only at the second attempt. The first one may "+
		"have left subvolumes in the folders custom/migration.* of %s. Delete those with `btrfs subvolume delete`.", c.Name, c.to)
	snapshots, _ := snapshotNames(ctx, s.store.at(c.from), c.from.Pool, c.Name)
	for range snapshots {
		err = s.send(ctx, c, source, onlyChanges)
		if err == nil || !missingParentPattern.MatchString(err.Error()) {
			break
		}
	}
	return err
}
