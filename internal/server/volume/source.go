package volume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Sources returns the previous location of each volume that moved to another pool or node. An interrupted apply may have detached the
// volumes from the old instance, so Sources also checks the devices saved in app.KeySuspension.
func (s *Set) Sources(old *inventory.Instance) map[string]inventory.Location {
	mounts := map[string]inventory.Mount{}
	maps.Copy(mounts, old.Mounts)
	if held, there, err := inventory.SuspensionOf(&incus.Instance{Name: old.Name, Config: old.Config}); there && err == nil {
		maps.Copy(mounts, inventory.MountsOf(held.Devices))
	}
	sources := map[string]inventory.Location{}
	for _, v := range s.movable() {
		mounted, there := mounts[v.Want.Name]
		if !there || mounted.Volume != v.Name {
			continue
		}
		if from := s.store.place(old.Node, mounted.Pool); from != s.place(v) {
			sources[v.Want.Name] = from
		}
	}
	return sources
}

// DeleteSources deletes the volumes from which the replica's data was copied. The caller must have detached them from all instances.
func (s *Set) DeleteSources(ctx context.Context, sources map[string]inventory.Location) error {
	for _, v := range s.Unshared() {
		from, there := sources[v.Want.Name]
		if !there {
			continue
		}
		if err := s.deleteSource(ctx, v, from, s.place(v)); err != nil {
			return fmt.Errorf("could not delete the old volume %s in %s (its data was copied to %s): %w", v.Name, from, s.place(v), err)
		}
	}
	return nil
}

// deleteSource deletes the original of a moved volume. It keeps the original if it is in use, or if the volume at the destination isn't
// tagged as its copy.
func (s *Set) deleteSource(ctx context.Context, v Volume, from, to inventory.Location) error {
	store := s.store
	now, etag, err := store.at(to).GetStoragePoolVolume(ctx, to.Pool, v.Name)
	if errors.Is(err, incus.ErrNotFound) || err == nil && now.Config[app.KeyCopyOf] != tag(from) {
		return nil
	}
	if err != nil {
		return err
	}
	if now.Config[app.KeyPhase] != string(app.Active) {
		// An interrupted rollback demoted the copy, but the replica still uses it.
		if err := store.setCopyPhase(ctx, to, v.Name, app.Active); err != nil {
			return err
		}
		etag = ""
	}
	source, _, err := store.at(from).GetStoragePoolVolume(ctx, from.Pool, v.Name)
	if err == nil && store.owns(source, v) {
		err = store.delete(ctx, store.at(from), from.Pool, v.Name)
		if errors.Is(err, incus.ErrInUse) {
			store.Warn(leftBehind, "volume %s in %s was kept, because something else uses it. Its data was copied to %s. Delete the old volume when it is no longer used.", v.Name, from, to)
			err = nil
		}
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return err
	}
	put, _ := withoutCopyTags(now)
	return store.at(to).UpdateStoragePoolVolume(ctx, to.Pool, v.Name, put, etag)
}

// Settled ends the move: from now on, the copies are the replica's normal volumes.
func (s *Set) Settled() { s.copies = nil }

// DeleteUnusedCopies deletes unused copies left over from earlier applies.
func (s *Store) DeleteUnusedCopies(ctx context.Context, sets []*Set) error {
	if !slices.ContainsFunc(sets, func(set *Set) bool { return len(set.Unshared()) > 0 }) {
		return nil
	}
	return s.sweepCopies(ctx, func(v Stored) bool {
		return slices.ContainsFunc(sets, func(set *Set) bool { return set.hasElsewhere(v) })
	})
}

func (s *Store) sweepCopies(ctx context.Context, unneeded func(Stored) bool) error {
	all, err := s.List(ctx)
	if err != nil {
		return err
	}
	for _, v := range all {
		if v.Config[app.KeyCopyOf] == "" || len(v.UsedBy) > 0 || !unneeded(v) {
			continue
		}
		if err := s.deleteCopy(ctx, v.Location, &v.StorageVolume); err != nil && !errors.Is(err, incus.ErrInUse) {
			s.warnCopy(v.Name, v.Location, err)
		}
	}
	return nil
}

// hasElsewhere reports whether stored is a duplicate: the replica uses the same volume under a different name or in a different location.
func (s *Set) hasElsewhere(stored Stored) bool {
	return slices.ContainsFunc(s.Unshared(), func(v Volume) bool {
		return stored.key() == volumeKey{s.Key, v.Want.Name} && (v.Name != stored.Name || s.place(v) != stored.Location)
	})
}
