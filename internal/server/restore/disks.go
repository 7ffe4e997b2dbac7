package restore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A cache without a volume saves to its root disk. That disk has a snapshot while the journal is open. If the server refuses the snapshot or
// its restore, the rollout goes on, and Outcome.Reset lacks the instance.

func (j Journal) diskSnapshot() string {
	return fmt.Sprintf("homelabops-rollback-%.4x", sha256.Sum256([]byte(j.Group)))
}

// onDisks runs an operation for each of Journal.Disks, and returns those for which it has succeeded. Its error is a temporary one.
func (s *Store) onDisks(ctx context.Context, j Journal, doing string,
	begin func(server *incus.Client, ctx context.Context, instance, snapshot string) (incus.Operation, error),
) (done []string, temporary error) {
	for _, name := range j.Disks {
		op, err := begin(s.Incus.UseTarget(""), ctx, name, j.diskSnapshot())
		if err == nil {
			err = op.Wait(ctx)
		}

		switch {
		case err == nil:
			done = append(done, name)
		case errors.Is(err, incus.ErrNotFound):
		case isOutage(err):
			return done, fmt.Errorf("could not %s of %s: %w", doing, name, err)
		default:
			s.Volumes.Log(ctx, fmt.Sprintf("could not %s of %s", doing, name), map[string]any{"error": err.Error()})
		}
	}
	return done, nil
}

// isOutage is retry.Temporary without the status 500, with which Incus also says that a project blocks snapshots.
func isOutage(err error) bool {
	var failed *incus.Error
	isUnexplained := errors.As(err, &failed) && failed.Kind == nil
	return retry.Temporary(err) && !isUnexplained
}
