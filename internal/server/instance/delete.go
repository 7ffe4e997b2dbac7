package instance

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// DeleteError means that the server did not delete a stopped instance.
type DeleteError struct {
	Instance string
	err      error
}

func (e *DeleteError) Error() string { return fmt.Sprintf("delete %s: %s", e.Instance, e.err) }

// Unwrap returns the server's error.
func (e *DeleteError) Unwrap() error { return e.err }

// Delete stops and deletes an instance. It succeeds if the instance is already gone, and retries while the server is busy.
func (c *Client) Delete(ctx context.Context, i *inventory.Instance) error {
	if i.Protected() {
		return fmt.Errorf("instance %s is protected from deletion (security.protection.delete): unset that key first", i.Name)
	}
	whileBusy := func(do func() error) error {
		return retry.WhileBusy(ctx, c.Clock, c.Clock.Now().Add(retry.DeleteTimeout), do)
	}
	for stops, runs := 0, i.Running() || i.Frozen(); ; runs = true {
		if runs {
			if err := whileBusy(func() error { return c.Stop(ctx, i.Name, i.VM) }); err != nil {
				return fmt.Errorf("could not stop %s: %w", i.Name, err)
			}
			stops++
		}
		// The server answers ErrInvalid ("Instance is running") if the instance was only between two automatic restarts. The first
		// stop turns these off, but can miss one that has begun.
		if err := whileBusy(func() error { return c.deleteStopped(ctx, i.Name) }); !errors.Is(err, incus.ErrInvalid) || stops == 2 {
			return err
		}
	}
}

func (c *Client) deleteStopped(ctx context.Context, name string) error {
	ctx, stop := context.WithTimeout(ctx, retry.OperationTimeout)
	defer stop()
	op, err := c.Incus.DeleteInstance(ctx, name)
	if err == nil {
		err = retry.Await(ctx, op, func() (bool, error) {
			_, _, look := c.Incus.GetInstance(ctx, name)
			return retry.Gone(look)
		})
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return &DeleteError{name, err}
	}
	if err == nil {
		c.Log(ctx, "deleted "+name, nil)
	}
	return nil
}

// Discard force-stops and deletes an instance, retrying while Incus is still creating or starting it. Use it only for instances that
// receive no traffic.
func (c *Client) Discard(ctx context.Context, name string) error {
	deadline := c.Clock.Now().Add(retry.DeleteTimeout)
	for again := false; ; again = true {
		err := retry.WhileBusy(ctx, c.Clock, deadline, func() error { return c.Kill(ctx, name) })
		if err == nil {
			if err = retry.WhileBusy(ctx, c.Clock, deadline, func() error { return c.deleteStopped(ctx, name) }); err == nil {
				return nil
			}
		}
		// The server answers ErrInvalid ("Instance is running") if the instance was started again after Kill.
		if ctx.Err() != nil || !c.Clock.Now().Before(deadline) || !errors.Is(err, incus.ErrInvalid) || again && c.Undeletable(ctx, name, err) {
			return err
		}
		if c.Clock.Sleep(ctx, retry.PollInterval) != nil {
			return err
		}
	}
}

// Undeletable reports whether err, from a failed deletion, means that Incus refuses to delete a stopped instance.
// Incus 6.0.4 leaves such an instance behind if it crashes during creation.
func (c *Client) Undeletable(ctx context.Context, name string, err error) bool {
	var kept *DeleteError
	if ctx.Err() != nil || !errors.As(err, &kept) {
		return false
	}
	now, _, look := c.Incus.GetInstance(ctx, name)
	return look == nil && now.Status == incus.StatusStopped
}

// Disable detaches the volumes and addresses from an instance that can't be deleted, so that its successor can use them. It also
// keeps the server from starting the instance at boot.
func (c *Client) Disable(ctx context.Context, name string) error {
	return c.Change(ctx, name, func(raw *incus.Instance) incus.InstancePut {
		put := raw.Put()
		put.Devices, _ = app.WithoutAddresses(raw.Devices)
		put.Config = withNewHardwareAddresses(inventory.WithBoot(raw.Config, inventory.NoBoot))
		for device := range inventory.MountsOf(raw.Devices) {
			delete(put.Devices, device)
		}
		return put
	})
}
