package retry

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Await waits for an operation to finish. If the result is lost, Await calls done to find out whether the operation took effect. A busy
// client can miss the result, because Incus 6.0.4 keeps it for only 5 s.
func Await(ctx context.Context, op incus.Operation, done func() (bool, error)) error {
	err := op.Wait(ctx)
	if !errors.Is(err, incus.ErrOutcomeUnknown) || ctx.Err() != nil {
		return err
	}
	if made, look := done(); look == nil && made {
		return nil
	}
	return err
}

// Gone reports whether err means "not found". Any other error is returned unchanged.
func Gone(err error) (bool, error) {
	if errors.Is(err, incus.ErrNotFound) {
		return true, nil
	}
	return false, err
}
