package volume

import (
	"context"
	"regexp"
	"slices"
)

// FailedWord marks a snapshot in which a rollback has saved the data of the failed version. The name of such a snapshot ends in
// "-failed-<date>-<time>".
const FailedWord = "failed"

var failedSnapshot = regexp.MustCompile("-" + FailedWord + `-\d{8}-\d{6}$`)

// deleteCreated deletes a volume that a failed apply has created. It keeps a volume that has a FailedWord snapshot, because that snapshot contains data
// that clients may have written.
func (s *Store) deleteCreated(ctx context.Context, client Incus, pool, volume string) error {
	all, err := snapshotNames(ctx, client, pool, volume)
	if err != nil || slices.ContainsFunc(all, failedSnapshot.MatchString) {
		return err
	}
	return s.delete(ctx, client, pool, volume)
}
