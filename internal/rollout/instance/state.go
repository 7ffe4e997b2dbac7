package instance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// setState starts, stops or unfreezes an instance, and waits until this is done.
func (c *Client) setState(ctx context.Context, name, action string, timeout time.Duration, force bool) error {
	ctx, stop := context.WithTimeout(ctx, retry.OperationLimit)
	defer stop()
	op, err := c.Incus.UpdateInstanceState(ctx, name, incus.InstanceStatePut{Action: action, Timeout: int(timeout.Seconds()), Force: force})
	if err != nil {
		return err
	}
	return retry.Await(ctx, op, func() (bool, error) {
		now, _, err := c.Incus.GetInstance(ctx, name)
		if err != nil {
			return false, err
		}
		if action == "stop" {
			return now.Status == incus.StatusStopped, nil // !now.Running() would also accept an instance that is stopping or in an error state
		}
		return now.Running(), nil
	})
}

// Start starts an instance. The request can fail because an earlier apply is already starting it, so after a failure Start waits
// briefly for the instance to come up, then retries once.
func (c *Client) Start(ctx context.Context, name string) error {
	err := c.setState(ctx, name, "start", 0, false)
	if err == nil || errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrBusy) || ctx.Err() != nil {
		return err
	}
	running := func() bool {
		now, _, look := c.Incus.GetInstance(ctx, name)
		return look == nil && now.Running()
	}
	if c.soon(ctx, running) {
		return nil
	}
	if ctx.Err() != nil {
		return err
	}
	return c.explainStart(ctx, name, c.setState(ctx, name, "start", 0, false))
}

// soon reports whether a condition becomes true within retry.StateLimit.
func (c *Client) soon(ctx context.Context, condition func() bool) bool {
	for end := c.Clock.Now().Add(retry.StateLimit); !condition(); {
		if c.Clock.Sleep(ctx, retry.BusyPause) != nil || !c.Clock.Now().Before(end) {
			return false
		}
	}
	return true
}

// Unfreeze resumes a frozen instance.
func (c *Client) Unfreeze(ctx context.Context, name string) error {
	return c.setState(ctx, name, "unfreeze", 0, false)
}

// Stop stops an instance, by force if it doesn't stop in time. It succeeds if the instance is already stopped or gone.
func (c *Client) Stop(ctx context.Context, name string, vm bool) error {
	limit := retry.StopLimit
	if vm {
		limit = retry.VMStopLimit
	}
	err := c.setState(ctx, name, "stop", limit, false)
	if err == nil || errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrNoChange) {
		return nil
	}
	if ctx.Err() != nil {
		return err
	}
	stopped := func() bool { return c.isStopped(ctx, name) }
	if stopped() {
		return nil
	}
	// Incus 6.0.4 refuses a forced stop if the instance is just finishing its graceful stop.
	if force := c.setState(ctx, name, "stop", 0, true); force != nil && !errors.Is(force, incus.ErrNotFound) && !c.soon(ctx, stopped) {
		return fmt.Errorf("the forced stop failed: %w. Before that, the graceful stop failed: %w", force, err)
	}
	return nil
}

// StopCleanly stops an instance, but never by force. It succeeds if the instance is already stopped.
func (c *Client) StopCleanly(ctx context.Context, name string) error {
	if err := c.setState(ctx, name, "stop", retry.CleanStopLimit, false); err != nil && !c.isStopped(ctx, name) {
		return err
	}
	return nil
}

// isStopped reports whether an instance is stopped or gone.
func (c *Client) isStopped(ctx context.Context, name string) bool {
	now, _, err := c.Incus.GetInstance(ctx, name)
	return errors.Is(err, incus.ErrNotFound) || err == nil && now.Status == incus.StatusStopped
}

// Kill stops an instance by force, at once.
func (c *Client) Kill(ctx context.Context, name string) error {
	err := c.setState(ctx, name, "stop", 0, true)
	if errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrNoChange) {
		return nil
	}
	return err
}

// SetCommand changes the command of an OCI container and restarts it. It does nothing if the command is unchanged, or if the instance runs a
// system image.
func (c *Client) SetCommand(ctx context.Context, name string, command []string) error {
	now, _, err := c.Incus.GetInstance(ctx, name)
	if err != nil {
		return err
	}
	config := renderer.Container{Command: command}.Config()
	if old := now.Config[renderer.CommandKey]; old == "" || old == config[renderer.CommandKey] {
		return nil
	}
	if err := c.Stop(ctx, name, false); err != nil { // stop before the patch, so that a retry after an interruption still sees the old command
		return err
	}
	if err := c.Incus.PatchInstance(ctx, name, incus.InstancePatch{Config: config}, ""); err != nil {
		return err
	}
	return c.Start(ctx, name)
}
