package volume

import (
	"context"
	"regexp"
	"slices"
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
