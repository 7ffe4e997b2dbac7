package instance

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file stops instances. A stop request alone does not end a crash loop: if the software exits at the same time, Incus 6.0 and 7.0 report success
// or "already stopped", and then restart the instance. Every stop therefore first turns off boot.autorestart, and Start turns it back on.

// The values of setState's parameter force. A forced stop takes no timeout.
const (
	gracefully = false
	byForce    = true
)

// Stop stops an instance, by force and with a warning if it doesn't stop in time. It succeeds if the instance is already stopped or gone.
func (c *Client) Stop(ctx context.Context, name string, vm bool) error {
	return c.StopAndNotify(ctx, name, vm, nil)
}

// StopAndNotify is like Stop, but also calls exited if the instance's last process ends before Incus reports that the stop is complete. exited may be
// nil.
func (c *Client) StopAndNotify(ctx context.Context, name string, vm bool, exited func()) error {
	raw, err := c.disableRestarts(ctx, name)
	if raw == nil {
		return err
	}
	if raw.Running() {
		if err := c.runHooks(ctx, raw, launcher.PreStop); err != nil && c.Warn != nil {
			c.Warn("Hook failed", "%s\nThe instance was stopped all the same.", err)
		}
	}
	if exited != nil {
		endWatch := c.watchExit(ctx, name, exited)
		defer endWatch()
	}

	timeout := c.stopTimeoutFor(raw, vm)
	if err = c.shutDown(ctx, name, timeout); err == nil || ctx.Err() != nil {
		return err
	}

	// The graceful stop has failed, so use force. Incus 6.0.4 refuses that if the instance is just finishing its graceful stop, so after an error, wait
	// briefly for the instance to stop.
	switch forceErr := c.setState(ctx, name, "stop", 0, byForce); {
	case forceErr == nil:
		c.warnOfKill(raw, timeout)
	case !errors.Is(forceErr, incus.ErrNotFound) && !c.soon(ctx, func() bool { return c.isStopped(ctx, name) }):
		return fmt.Errorf("the forced stop failed: %w. Before that, the graceful stop failed: %w", forceErr, err)
	}
	return nil
}

// StopCleanly stops an instance, but never by force. It succeeds if the instance is already stopped or gone.
func (c *Client) StopCleanly(ctx context.Context, name string) error {
	raw, err := c.disableRestarts(ctx, name)
	if raw == nil {
		return err
	}
	const vm = false
	timeout := max(retry.CleanStopTimeout, c.stopTimeoutFor(raw, vm))
	if err := c.setState(ctx, name, "stop", timeout, gracefully); err != nil && !c.isStopped(ctx, name) {
		return err
	}
	return nil
}

// Kill stops an instance immediately, by force. It succeeds if the instance is already stopped or gone.
func (c *Client) Kill(ctx context.Context, name string) error {
	raw, err := c.disableRestarts(ctx, name)
	if raw == nil {
		return err
	}
	if err = c.setState(ctx, name, "stop", 0, byForce); errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrNoChange) {
		return nil
	}
	return err
}

// stopTimeoutFor returns how long to wait for a graceful stop. The configuration that is being applied takes precedence over the instance's own
// setting, so that a new stop_timeout already protects the old instance.
func (c *Client) stopTimeoutFor(raw *incus.Instance, vm bool) time.Duration {
	seconds := func(text string) time.Duration {
		n, _ := strconv.ParseUint(text, 10, 16)
		return time.Duration(n) * time.Second
	}
	standard := retry.StopTimeout
	if vm {
		standard = retry.VMStopTimeout
	}
	switch own := seconds(raw.Config[app.KeyStopTimeout]); {
	case c.StopTimeout > 0: // from the configuration that is being applied
		return c.StopTimeout
	case own > 0:
		return own
	}
	return max(standard, seconds(raw.ExpandedConfig[inventory.ShutdownTimeoutKey]))
}

// shutDown requests a graceful stop, and repeats the request if it fails before the timeout. An instance must not be killed just because the server
// was busy.
func (c *Client) shutDown(ctx context.Context, name string, timeout time.Duration) error {
	end := c.Clock.Now().Add(timeout)
	for left := timeout; ; {
		err := c.setState(ctx, name, "stop", left, gracefully)
		nothingToStop := errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrNoChange)
		if err == nil || nothingToStop || (ctx.Err() == nil && c.isStopped(ctx, name)) {
			return nil
		}
		// Incus counts whole seconds, and treats a timeout of 0 as a forced stop.
		if left = end.Sub(c.Clock.Now()) - retry.PollInterval; left < time.Second || c.Clock.Sleep(ctx, retry.PollInterval) != nil {
			return err
		}
	}
}

func (c *Client) warnOfKill(raw *incus.Instance, timeout time.Duration) {
	if c.Warn == nil {
		return
	}
	lost := "It may have lost data that it had not saved."
	if len(inventory.MountsOf(raw.Devices)) > 0 {
		lost = "The data on its volumes, and any snapshot taken after the stop, may be incomplete."
	}
	initAdvice := ""
	// Without an init process, a command that is set in raw.lxc runs as process 1. Missing launcher settings mean that there is no init process.
	if settings, _ := launcher.Parse(raw.Config[launcher.Key]); !settings.Init && lxc.SetsCommand(raw.Config[renderer.RawLXCKey]) {
		initAdvice = ", or init = true: process 1 ignores each signal for which it has no handler"
	}
	c.Warn("Instance killed", "instance %s did not stop within %s and was killed. %s "+
		"If the software needs more time, increase stop_timeout (in Compose, stop_grace_period). If it ignores the request to stop, set stop_signal%s.",
		raw.Name, retry.Text(timeout), lost, initAdvice)
}

// ExpectExit turns off the automatic restarts of an instance whose software is about to exit permanently. If Incus 7.0 restarts an instance while
// deleting it, a folder is left behind that prevents the creation of any instance with that name.
func (c *Client) ExpectExit(ctx context.Context, i *inventory.Instance) error {
	if i.Unreachable() {
		return nil
	}
	_, err := c.disableRestarts(ctx, i.Name)
	return err
}

// disableRestarts turns off the automatic restarts of an instance, unless Incus refuses any change to it. It returns the instance as it was before.
// Callers have nothing to stop if that is nil: either the instance no longer exists and the error is nil too, or there is an error.
func (c *Client) disableRestarts(ctx context.Context, name string) (*incus.Instance, error) {
	raw, _, err := c.Incus.GetInstance(ctx, name)
	if err == nil && app.IsTrue(raw.ExpandedConfig[renderer.RestartKey]) {
		// Incus is busy while it cleans up after a crash.
		err = retry.WhileBusy(ctx, c.Clock, c.Clock.Now().Add(retry.DeleteTimeout), func() error {
			return c.Tag(ctx, name, raw.Description, inventory.PauseRestarts(raw.Config))
		})
		if err == nil {
			c.awaitRestart(ctx, name)
		} else if isUnchangeable(err) && ctx.Err() == nil {
			err = nil // the instance can still be stopped
		}
	}
	if err != nil {
		_, err = retry.Gone(err) // "not found" is no error
		return nil, err
	}
	return raw, nil
}

// isUnchangeable reports whether a write failed because of the instance itself, for example because it violates a restriction of its project.
func isUnchangeable(err error) bool {
	return !retry.Temporary(err) && !errors.Is(err, incus.ErrForbidden)
}

// awaitRestart waits for an automatic restart that may have begun before restarts were turned off. Incus reports a restarting instance as stopped,
// so a stop request would have no effect until the instance runs again.
func (c *Client) awaitRestart(ctx context.Context, name string) {
	for end := c.Clock.Now().Add(retry.RestartTimeout); c.isStopped(ctx, name) && c.Clock.Now().Before(end); {
		if c.Clock.Sleep(ctx, retry.BusyDelay) != nil {
			return
		}
	}
}

// ResumeRestarts turns automatic restarts back on after they were turned off, and starts the instance if it crashed in the meantime. It does
// not start an instance whose program is allowed to exit (app.KeyExitPolicy).
func (c *Client) ResumeRestarts(ctx context.Context, name string) error {
	raw, err := c.resumeRestarts(ctx, name)
	if err != nil || raw.Status != incus.StatusStopped || raw.Config[app.KeyExitPolicy] != "" {
		return err
	}
	return c.start(ctx, name)
}

// resumeRestarts undoes disableRestarts. Unlike ResumeRestarts, it starts nothing. It returns the instance as it was before.
func (c *Client) resumeRestarts(ctx context.Context, name string) (*incus.Instance, error) {
	raw, _, err := c.Incus.GetInstance(ctx, name)
	if err != nil {
		return nil, err
	}
	if keys := inventory.ResumeRestarts(raw.Config); keys != nil {
		err = c.Tag(ctx, name, raw.Description, keys)
	}
	return raw, err
}

// isStopped reports whether an instance is stopped or gone.
func (c *Client) isStopped(ctx context.Context, name string) bool {
	current, _, err := c.Incus.GetInstance(ctx, name)
	return errors.Is(err, incus.ErrNotFound) || (err == nil && current.Status == incus.StatusStopped)
}

// stopLateRestart stops an instance that is running again after a successful Stop, and reports whether it did so. On a busy server, a restart after a
// crash can take longer than awaitRestart waits.
func (c *Client) stopLateRestart(ctx context.Context, name string) bool {
	raw, _, err := c.Incus.GetInstance(ctx, name)
	if err != nil || !raw.Running() || raw.Config[app.KeyRestartsOff] == "" { // Stop sets that tag, and a deliberate Start removes it
		return false
	}
	c.Log(ctx, name+" has started by itself after its stop; stop it again", nil)
	return c.Stop(ctx, name, raw.Type == "virtual-machine") == nil
}
