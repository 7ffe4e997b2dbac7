package volume

import (
	"context"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// FailedWord is in the name of a snapshot with the data that a rollback has discarded, before the time.
const FailedWord = "failed"

var failedSnapshot = regexp.MustCompile("-" + FailedWord + `-\d{8}-\d{6}$`)

// deleteNew deletes a volume that a failed apply has created, unless it has what clients have written.
func (s *Store) deleteNew(ctx context.Context, at Incus, pool, volume string) error {
	all, err := snapshotNames(ctx, at, pool, volume)
	if err != nil || slices.ContainsFunc(all, failedSnapshot.MatchString) {
		return err
	}
	return s.delete(ctx, at, pool, volume)
}

// blockedByFailure reports whether one of the later snapshots has FailedWord, and keeps the pool from restoring an earlier one.
func (s *Store) blockedByFailure(ctx context.Context, pool string, later []string) (bool, error) {
	if !slices.ContainsFunc(later, failedSnapshot.MatchString) {
		return false, nil
	}
	return s.restoresOnlyLatest(ctx, pool)
}

// Unblock moves the latest snapshot of a volume to a spare volume, if it would keep the pool from restoring an earlier one. That copies all
// data, so it leaves a volume alone that can be exchanged.
func (s *Store) Unblock(ctx context.Context, place inventory.Place, volume, snapshot string) error {
	if blocks, err := s.restoresOnlyLatest(ctx, place.Pool); err != nil || !blocks {
		return err
	}
	if ours, err := s.exchangeable(ctx, s.at(place), place.Pool, volume); err != nil || ours {
		return err
	}
	have, _, err := s.at(place).GetStoragePoolVolume(ctx, place.Pool, volume)
	if err == nil {
		_, err = s.moveSnapshot(ctx, s.at(place), place.Pool, have, snapshot, "")
	}
	return err
}
