package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// takeSnapshot takes a snapshot of a volume. If the server has forgotten the operation's result, a crash may have left the snapshot incomplete, so
// takeSnapshot deletes it and tries once more.
func takeSnapshot(ctx context.Context, client Incus, pool, volume, name string) error {
	for mayRetry := true; ; mayRetry = false {
		op, err := client.CreateStoragePoolVolumeSnapshot(ctx, pool, volume, name)
		if err == nil {
			err = op.Wait(ctx)
		}
		if !errors.Is(err, incus.ErrForgotten) {
			return err
		}
		exists, listErr := hasSnapshot(ctx, client, pool, volume, name)
		switch {
		case listErr != nil || !exists:
			return errors.Join(err, listErr)
		case !mayRetry:
			return nil // a second lost result indicates a busy server, not a crash, so the snapshot is complete
		}
		if err := deleteSnapshot(ctx, client, pool, volume, name); err != nil {
			return err
		}
	}
}

func hasSnapshot(ctx context.Context, client Incus, pool, volume, name string) (bool, error) {
	all, err := snapshotNames(ctx, client, pool, volume)
	return slices.Contains(all, name), err
}

// snapshotNames lists the snapshots of a volume, oldest first. A missing volume has none.
func snapshotNames(ctx context.Context, client Incus, pool, volume string) ([]string, error) {
	all, err := client.GetStoragePoolVolumeSnapshots(ctx, pool, volume)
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

// deleteSnapshot deletes a snapshot. It succeeds if the snapshot is already gone.
func deleteSnapshot(ctx context.Context, client Incus, pool, volume, name string) error {
	op, err := client.DeleteStoragePoolVolumeSnapshot(ctx, pool, volume, name)
	if err == nil {
		// If the operation's result is lost, Await calls this function to find out whether the deletion has happened.
		err = retry.Await(ctx, op, func() (bool, error) {
			exists, listErr := hasSnapshot(ctx, client, pool, volume, name)
			return !exists, listErr
		})
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not delete snapshot %s of volume %s: %w", name, volume, err)
	}
	return nil
}

// TakeSnapshot takes a snapshot of a volume. If a snapshot of that name already exists, TakeSnapshot keeps it and succeeds.
func (s *Store) TakeSnapshot(ctx context.Context, at inventory.Location, volume, name string) error {
	if err := takeSnapshot(ctx, s.at(at), at.Pool, volume, name); err != nil && !errors.Is(err, incus.ErrAlreadyExists) {
		return fmt.Errorf("could not take a snapshot of volume %s: %w", volume, err)
	}
	return nil
}

// DeleteSnapshot deletes a snapshot. It succeeds if the snapshot is already gone.
func (s *Store) DeleteSnapshot(ctx context.Context, at inventory.Location, volume, name string) error {
	return deleteSnapshot(ctx, s.at(at), at.Pool, volume, name)
}
