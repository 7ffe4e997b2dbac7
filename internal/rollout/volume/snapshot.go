package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// UpdateSnapshot returns the name of the snapshots taken before an instance is replaced, such as "vaultwarden-g3-1.34.2" (App, generation,
// version). A name that is too long is stored in a shorter form; see snapshotName.
func UpdateSnapshot(old app.Tags) string {
	name := app.WithGeneration(old.App, old.Generation)
	if old.Version != "" {
		name += "-" + notInSnapshot.ReplaceAllString(old.Version, "-")
	}
	return name
}

// notInSnapshot matches characters that a storage driver may not allow in the name of a snapshot.
var notInSnapshot = regexp.MustCompile(`[^A-Za-z0-9._-]+`)

// foundPrefix returns the name prefix of the snapshots taken by SnapshotFound.
func (s *Store) foundPrefix() string { return s.App + "-found-" }

// Snapshot snapshots the replica's unshared volumes, skipping those that already have a snapshot of that name.
func (s *Set) Snapshot(ctx context.Context, name string) error {
	for _, v := range s.Own() {
		if s.isNew(v) || s.copyOf(v) != nil {
			continue
		}
		at, pool := s.source(v)
		stored, err := storedName(ctx, at, pool, v.Name, name)
		if err != nil {
			return err
		}
		if stored != "" {
			err = removeExpiry(ctx, at, pool, v.Name, []string{stored})
		} else {
			err = takeSnapshot(ctx, at, pool, v.Name, name)
		}
		if err != nil {
			return fmt.Errorf("could not take a snapshot of volume %s: %w", v.Name, err)
		}
	}
	return nil
}

// SnapshotFound snapshots the volumes that a new replica inherits from a deleted App or instance, so that a rollback can restore them. The
// snapshot name is stored in the new instance's tags, so only a rollback of that instance uses the snapshots.
func (s *Set) SnapshotFound(ctx context.Context) error {
	// First delete any snapshots left over from an interrupted apply.
	err := s.deleteSnapshots(ctx, func(_, snapshot string) bool { return strings.HasPrefix(snapshot, s.store.foundPrefix()) })
	if err != nil {
		return err
	}
	name := snapshotName(s.store.foundPrefix() + s.store.Run)
	if err := s.Snapshot(ctx, name); err != nil {
		return err
	}
	s.Found, s.found = name, slices.DeleteFunc(s.Own(), s.isNew)
	return nil
}

// RestoreFound restores the volumes from the snapshots taken by SnapshotFound.
func (s *Set) RestoreFound(ctx context.Context) error {
	for _, v := range s.Own() {
		stored, err := s.store.restore(ctx, s.here(), v.Pool, v.Name, s.Found)
		if err != nil {
			return err
		}
		if stored == "" && slices.Contains(s.found, v) {
			return errors.New(missingText(v.Name, s.Found))
		}
		s.found = slices.DeleteFunc(s.found, func(other Volume) bool { return other == v })
		if stored == "" {
			continue
		}
		if err := deleteSnapshot(ctx, s.here(), v.Pool, v.Name, stored); err != nil {
			return err
		}
	}
	return nil
}

// HasOldData reports whether the replica has volumes that this apply did not create.
func (s *Set) HasOldData() bool {
	return slices.ContainsFunc(s.Own(), func(v Volume) bool { return !s.isNew(v) })
}

// takeSnapshot takes a snapshot of a volume. It retries once if the server has no record of the operation, because a server crash may have
// left the snapshot incomplete.
func takeSnapshot(ctx context.Context, at Incus, pool, volume, name string) error {
	name = snapshotName(name)
	for again := true; ; again = false {
		op, err := at.CreateStoragePoolVolumeSnapshot(ctx, pool, volume, name)
		if err == nil {
			err = op.Wait(ctx)
		}
		if !errors.Is(err, incus.ErrForgotten) {
			return err
		}
		there, look := hasSnapshot(ctx, at, pool, volume, name)
		switch {
		case look != nil || !there:
			return errors.Join(err, look)
		case !again:
			return nil // a second lost result indicates a busy server, not a crash, so the snapshot is complete
		}
		if err := deleteSnapshot(ctx, at, pool, volume, name); err != nil {
			return err
		}
	}
}

// source returns the client and pool for a volume's snapshots. If the volume moves, the snapshots are in its old location.
func (s *Set) source(v Volume) (at Incus, pool string) {
	if c := s.copyOf(v); c != nil {
		return s.store.at(c.from), c.from.Pool
	}
	return s.here(), v.Pool
}

// Restore restores a suspended instance's volumes from their pre-update snapshots, even volumes that are no longer configured. It returns
// an error if a snapshot is missing, unless the volume is new or was only the source of a copy.
func (s *Set) Restore(ctx context.Context, old *inventory.Instance) error {
	snapshot := UpdateSnapshot(old.Tags)
	for _, v := range s.Own() {
		if s.isNew(v) {
			continue
		}
		at, pool := s.source(v)
		stored, err := s.store.restore(ctx, at, pool, v.Name, snapshot)
		if err != nil {
			return err
		}
		if mounted := old.Mounts[v.Want.Name]; stored != "" || mounted.Volume != v.Name || s.copyOf(v) != nil {
			continue
		}
		if changed, err := s.store.mayHaveChanged(ctx, old.Name, v.Want.Name); err != nil || changed {
			return cmp.Or(err, s.store.missingSnapshot(pool, v.Name, snapshot))
		}
	}
	return s.store.RestoreMounts(ctx, s.unwanted(old), snapshot)
}

// unwanted returns a copy of i whose Mounts lists only the volumes removed from the configuration.
func (s *Set) unwanted(i *inventory.Instance) *inventory.Instance {
	only := *i
	only.Mounts = maps.Clone(i.Mounts)
	for _, v := range s.Own() {
		delete(only.Mounts, v.Want.Name)
	}
	return &only
}

// restore restores a volume from a snapshot. It returns the stored name of the snapshot, or "" if the snapshot doesn't exist.
func (s *Store) restore(ctx context.Context, at Incus, pool, volume, name string) (stored string, err error) {
	all, err := snapshotNames(ctx, at, pool, volume)
	n := findSnapshot(all, name)
	if err != nil || n < 0 {
		return "", err
	}
	name = all[n]
	if blocks, _ := s.blockedByFailure(ctx, pool, all[n+1:]); blocks {
		err = s.restoreByExchange(ctx, at, pool, volume, name)
	} else if err = s.moveLaterSnapshots(ctx, at, pool, volume, all[n+1:]); err == nil {
		s.Log(ctx, "restore volume "+volume+" from snapshot "+name, nil)
		err = s.despiteSize(ctx, at, pool, volume, func() error {
			if err := at.RestoreStoragePoolVolumeSnapshot(ctx, pool, volume, name); !errors.Is(err, incus.ErrLaterSnapshot) {
				return err
			}
			return s.restoreByExchange(ctx, at, pool, volume, name)
		})
	}
	if err != nil {
		return name, fmt.Errorf("could not restore volume %s from snapshot %s: %w", volume, name, err)
	}
	return name, nil
}

// RestoreMounts restores a stopped instance's unshared volumes from the named snapshot, and then deletes the snapshot. A missing snapshot
// is only a warning, so that it doesn't prevent a destroy.
func (s *Store) RestoreMounts(ctx context.Context, i *inventory.Instance, snapshot string) error {
	return s.eachMount(ctx, i, func(at Incus, device string, mounted inventory.Mount) error {
		stored, err := s.restore(ctx, at, mounted.Pool, mounted.Volume, snapshot)
		if err != nil {
			return err
		}
		changed, err := s.mayHaveChanged(ctx, i.Name, device)
		switch {
		case err != nil, stored == "" && !changed:
			return err
		case stored == "":
			s.Warn("Data not restored", "%s.", missingText(mounted.Volume, snapshot))
			return nil
		case changed:
			if err := s.markUntouched(ctx, i.Name, device); err != nil {
				return fmt.Errorf("could not update the provider's metadata on %s: %w", i.Name, err)
			}
		}
		return deleteSnapshot(ctx, at, mounted.Pool, mounted.Volume, stored)
	})
}

// eachMount calls do for each mounted volume that the App may restore: the replica's own volumes, and volumes that belong to no App.
func (s *Store) eachMount(ctx context.Context, i *inventory.Instance, do func(at Incus, device string, mounted inventory.Mount) error) error {
	for device, mounted := range i.Mounts {
		at := s.at(i.PlaceOf(device))
		have, _, err := at.GetStoragePoolVolume(ctx, mounted.Pool, mounted.Volume)
		switch {
		case errors.Is(err, incus.ErrNotFound):
			continue
		case err != nil:
			return fmt.Errorf("could not read volume %s of %s: %w", mounted.Volume, i.Name, err)
		case have.Config[app.KeyApp] != "" && (have.Config[app.KeyApp] != i.Tags.App || app.Current(have.Config)[app.KeyReplica] != i.Tags.Replica):
			continue // the volume belongs to another App, or all replicas share it
		}
		if err := do(at, device, mounted); err != nil {
			return err
		}
	}
	return nil
}

func hasSnapshot(ctx context.Context, at Incus, pool, volume, name string) (bool, error) {
	all, err := snapshotNames(ctx, at, pool, volume)
	return slices.Contains(all, name), err
}

// storedName returns the name under which a volume has a snapshot, or "" if the snapshot doesn't exist.
func storedName(ctx context.Context, at Incus, pool, volume, name string) (string, error) {
	all, err := snapshotNames(ctx, at, pool, volume)
	if n := findSnapshot(all, name); n >= 0 {
		return all[n], nil
	}
	return "", err
}

// removeExpiry keeps the named snapshots from expiring. Snapshots of earlier releases have inherited the volume's snapshots.expiry.
func removeExpiry(ctx context.Context, at Incus, pool, volume string, names []string) error {
	if len(names) == 0 {
		return nil
	}
	all, err := at.GetStoragePoolVolumeSnapshots(ctx, pool, volume)
	for _, one := range all {
		if err == nil && one.ExpiresAt.Unix() > 0 && slices.Contains(names, one.Name) {
			err = at.KeepStoragePoolVolumeSnapshot(ctx, pool, volume, one.Name)
		}
	}
	if err != nil {
		return fmt.Errorf("could not remove the expiry date from the snapshots of volume %s: %w", volume, err)
	}
	return nil
}

// snapshotNames lists the snapshots of a volume, oldest first. A missing volume has none.
func snapshotNames(ctx context.Context, at Incus, pool, volume string) ([]string, error) {
	all, err := at.GetStoragePoolVolumeSnapshots(ctx, pool, volume)
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return nil, fmt.Errorf("could not list the snapshots of volume %s: %w", volume, err)
	}
	slices.SortStableFunc(all, func(a, b incus.StorageVolumeSnapshot) int { return a.CreatedAt.Compare(b.CreatedAt) })
	var names []string
	for _, s := range all {
		names = append(names, s.Name)
	}
	return names, nil
}

// DeleteUpdateSnapshots deletes the pre-update snapshots of an old instance's volumes, even if a volume is no longer configured.
func (s *Set) DeleteUpdateSnapshots(ctx context.Context, old *inventory.Instance) error {
	name := UpdateSnapshot(old.Tags)
	err := s.store.eachMount(ctx, s.unwanted(old), func(at Incus, _ string, mounted inventory.Mount) error {
		stored, err := storedName(ctx, at, mounted.Pool, mounted.Volume, name)
		if stored == "" {
			return err
		}
		return deleteSnapshot(ctx, at, mounted.Pool, mounted.Volume, stored)
	})
	if err != nil {
		return err
	}
	return s.deleteSnapshots(ctx, func(_, snapshot string) bool { return snapshot == name || snapshot == snapshotName(name) })
}

// PruneSnapshots deletes the snapshots that only a rollback needs, after a successful apply. Snapshots of the running generation are left over
// from a rollback, unless a destroyed App of the same name has taken them. Package restore prunes the others.
func (s *Set) PruneSnapshots(ctx context.Context, generation int) error {
	updates := regexp.MustCompile("^" + regexp.QuoteMeta(s.store.App) + "-g[0-9]+(-.*)?$")
	kept := map[string][]string{} // by volume
	err := s.deleteSnapshots(ctx, func(volume, snapshot string) bool {
		switch {
		case !updates.MatchString(snapshot):
			return strings.HasPrefix(snapshot, s.store.foundPrefix()) || snapshot == baseSnapshot || isFormat0(snapshot)
		case strings.HasPrefix(snapshot+"-", app.WithGeneration(s.store.App, generation)+"-") && s.Stays && s.isOfCurrent(ctx, volume, snapshot):
			return true
		}
		kept[volume] = append(kept[volume], snapshot)
		return false
	})
	for _, v := range s.Own() {
		if at, pool := s.source(v); err == nil {
			err = removeExpiry(ctx, at, pool, v.Name, kept[v.Name])
		}
	}
	return err
}

// isOfCurrent reports whether a snapshot was taken since the replica's instance exists. It returns false after an error.
func (s *Set) isOfCurrent(ctx context.Context, volume, snapshot string) bool {
	own := s.Own()
	at, pool := s.source(own[slices.IndexFunc(own, func(v Volume) bool { return v.Name == volume })])
	all, _ := at.GetStoragePoolVolumeSnapshots(ctx, pool, volume)
	return s.Current != nil && slices.ContainsFunc(all, func(one incus.StorageVolumeSnapshot) bool {
		return one.Name == snapshot && !one.CreatedAt.Before(s.Current.Created)
	})
}

// deleteSnapshots visits the snapshots of each unshared volume, newest first, and deletes those for which unneeded returns true.
func (s *Set) deleteSnapshots(ctx context.Context, unneeded func(volume, snapshot string) bool) error {
	for _, v := range s.Own() {
		at, pool := s.source(v)
		all, err := snapshotNames(ctx, at, pool, v.Name)
		if err != nil {
			return err
		}
		for _, name := range slices.Backward(all) {
			if !unneeded(v.Name, name) {
				continue
			}
			if err := deleteSnapshot(ctx, at, pool, v.Name, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// deleteSnapshot deletes a snapshot. It succeeds if the snapshot is already gone.
func deleteSnapshot(ctx context.Context, at Incus, pool, volume, name string) error {
	op, err := at.DeleteStoragePoolVolumeSnapshot(ctx, pool, volume, name)
	if err == nil {
		err = retry.Await(ctx, op, func() (bool, error) {
			there, look := hasSnapshot(ctx, at, pool, volume, name)
			return !there, look
		})
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not delete snapshot %s of volume %s: %w", name, volume, err)
	}
	return nil
}
