package restore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file rolls back root disks. A cache App without a volume saves its data to its root disk, so that disk gets a snapshot for as long as the
// rollout can be rolled back, that is, while its journal exists. This is best effort: if the server rejects the snapshot or its restore, the rollout
// continues, and the instance is left out of Outcome.ResetDisks.

// diskSnapshot returns the name of the root disk snapshots of the journal's rollout.
func (j Journal) diskSnapshot() string {
	return fmt.Sprintf("homelabops-rollback-%.4x", sha256.Sum256([]byte(j.RolloutID)))
}

// forEachDisk runs a snapshot operation on each instance in j.Disks, and returns the instances for which it succeeded. It stops with an error only if
// the server is temporarily unavailable. Missing instances are skipped, and other errors are logged. action describes the operation in messages.
func (s *Store) forEachDisk(ctx context.Context, j Journal, action string,
	begin func(server *incus.Client, ctx context.Context, instance, snapshot string) (incus.Operation, error),
) (done []string, outage error) {
	for _, name := range j.Disks {
		op, err := begin(s.Incus.UseTarget(anyNode), ctx, name, j.diskSnapshot())
		if err == nil {
			err = op.Wait(ctx)
		}

		switch {
		case err == nil:
			done = append(done, name)
		case errors.Is(err, incus.ErrNotFound): // skip it
		case isOutage(err):
			return done, fmt.Errorf("could not %s of %s: %w", action, name, err)
		default:
			s.Volumes.Log(ctx, fmt.Sprintf("could not %s of %s", action, name), map[string]any{"error": err.Error()})
		}
	}
	return done, nil
}

// isOutage is like retry.Temporary, but excludes an unclassified status 500, because Incus also responds with that status if a project forbids
// snapshots.
func isOutage(err error) bool {
	var failed *incus.Error
	isUnexplained := errors.As(err, &failed) && failed.Kind == nil
	return retry.Temporary(err) && !isUnexplained
}
