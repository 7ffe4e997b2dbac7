package mount

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Unchecked is the title of the warning that the mounts of an instance could not be read.
const Unchecked = "Mounts not checked"

// FindWithRetries calls Find with a timeout, and tries up to three times.
func FindWithRetries(ctx context.Context, server Incus, clock retry.Clock, i *inventory.Instance, files []renderer.File) ([]Hidden, error) {
	const tries = 3
	for try := 1; ; try++ {
		limited, stop := context.WithTimeout(ctx, retry.ReadBackTimeout)
		hidden, err := Find(limited, server, i, files)
		stop()
		if err == nil || try == tries || clock.Sleep(ctx, retry.RetryDelay) != nil {
			return hidden, err
		}
	}
}

// Join combines the hidden disks and files into one error, which reports at most ten of them.
func Join(hidden []Hidden) error {
	const shown = 10 // one mount can hide all files of a website
	var all []error
	for _, h := range hidden[:min(len(hidden), shown)] {
		all = append(all, h)
	}
	return errors.Join(all...)
}
