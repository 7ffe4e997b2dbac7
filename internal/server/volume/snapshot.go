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

// takeSnapshot takes a snapshot of a volume. It retries once if the server has no record of the operation, because a server crash may have
// left the snapshot incomplete.
func takeSnapshot(ctx context.Context, at Incus, pool, volume, name string) error {
	for mayRetry := true; ; mayRetry = false {
		op, err := at.CreateStoragePoolVolumeSnapshot(ctx, pool, volume, name)
		if err == nil {
			err = op.Wait(ctx)
		}
		if !errors.Is(err, incus.ErrForgotten) {
			return err
		}
		exists, listErr := hasSnapshot(ctx, at, pool, volume, name)
		switch {
		case listErr != nil || !exists:
			return errors.Join(err, listErr)
		case !mayRetry:
			return nil // a second lost result indicates a busy server, not a crash, so the snapshot is complete
		}
		if err := deleteSnapshot(ctx, at, pool, volume, name); err != nil {
			return err
		}
	}
}

func hasSnapshot(ctx context.Context, at Incus, pool, volume, name string) (bool, error) {
	all, err := snapshotNames(ctx, at, pool, volume)
	return slices.Contains(all, name), err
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

// deleteSnapshot deletes a snapshot. It succeeds if the snapshot is already gone.
func deleteSnapshot(ctx context.Context, at Incus, pool, volume, name string) error {
	op, err := at.DeleteStoragePoolVolumeSnapshot(ctx, pool, volume, name)
	if err == nil {
		err = retry.Await(ctx, op, func() (bool, error) {
			exists, listErr := hasSnapshot(ctx, at, pool, volume, name)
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
