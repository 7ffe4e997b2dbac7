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

// A stop alone doesn't end a crash loop. If the software exits at the same time, Incus 6.0 and 7.0 report success, or an instance that is
// already stopped, and then restart it. So each stop first turns off boot.autorestart, and Start turns it on again.

// Stop stops an instance, by force and with a warning if it doesn't stop in time. It succeeds if the instance is already stopped or gone.
func (c *Client) Stop(ctx context.Context, name string, vm bool) error {
	return c.StopAndNotify(ctx, name, vm, nil)
}

// StopAndNotify is Stop. If the last process of the instance ends well before the stop is complete, it calls exited, unless that is nil.
func (c *Client) StopAndNotify(ctx context.Context, name string, vm bool, exited func()) error {
	raw, err := c.endRestarts(ctx, name)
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
	limit := c.stopLimit(raw, vm)
	if err = c.shutDown(ctx, name, limit); err == nil || ctx.Err() != nil {
		return err
	}
	// Incus 6.0.4 refuses a forced stop if the instance is just finishing its graceful stop.
	switch force := c.setState(ctx, name, "stop", 0, true); {
	case force == nil:
		c.warnOfKill(raw, limit)
	case !errors.Is(force, incus.ErrNotFound) && !c.soon(ctx, func() bool { return c.isStopped(ctx, name) }):
		return fmt.Errorf("the forced stop failed: %w. Before that, the graceful stop failed: %w", force, err)
	}
	return nil
}

// StopCleanly stops an instance, but never by force. It succeeds if the instance is already stopped or gone.
func (c *Client) StopCleanly(ctx context.Context, name string) error {
	raw, err := c.endRestarts(ctx, name)
	if raw == nil {
		return err
	}
	if err := c.setState(ctx, name, "stop", max(retry.CleanStopTimeout, c.stopLimit(raw, false)), false); err != nil && !c.isStopped(ctx, name) {
		return err
	}
	return nil
}

// Kill stops an instance by force, at once. It succeeds if the instance is already stopped or gone.
func (c *Client) Kill(ctx context.Context, name string) error {
	raw, err := c.endRestarts(ctx, name)
	if raw == nil {
		return err
	}
	if err = c.setState(ctx, name, "stop", 0, true); errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrNoChange) {
		return nil
	}
	return err
}

// stopLimit returns the time for a clean stop. The configuration that is being applied wins over the instance's, so that a new stop_timeout
// already protects the old instance.
func (c *Client) stopLimit(raw *incus.Instance, vm bool) time.Duration {
	seconds := func(text string) time.Duration {
		n, _ := strconv.ParseUint(text, 10, 16)
		return time.Duration(n) * time.Second
	}
	standard := retry.StopTimeout
	if vm {
		standard = retry.VMStopTimeout
	}
	switch own := seconds(raw.Config[app.KeyStopTimeout]); {
	case c.StopTimeout > 0:
		return c.StopTimeout
	case own > 0:
		return own
	}
	return max(standard, seconds(raw.ExpandedConfig[inventory.ShutdownTimeoutKey]))
}

// shutDown asks an instance to stop, and asks again if the request fails before the limit: an instance must not be killed only because the
// server was busy.
func (c *Client) shutDown(ctx context.Context, name string, limit time.Duration) error {
	end := c.Clock.Now().Add(limit)
	for left := limit; ; {
		err := c.setState(ctx, name, "stop", left, false)
		if err == nil || errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrNoChange) || (ctx.Err() == nil && c.isStopped(ctx, name)) {
			return nil
		}
		// Incus counts whole seconds, and takes 0 for a forced stop.
		if left = end.Sub(c.Clock.Now()) - retry.PollInterval; left < time.Second || c.Clock.Sleep(ctx, retry.PollInterval) != nil {
			return err
		}
	}
}

func (c *Client) warnOfKill(raw *incus.Instance, limit time.Duration) {
	if c.Warn == nil {
		return
	}
	lost := "It may have lost data that it had not saved."
	if len(inventory.MountsOf(raw.Devices)) > 0 {
		lost = "The data on its volumes, and any snapshot taken after the stop, may be incomplete."
	}
	orInit := ""
	if settings, _ := launcher.Parse(raw.Config[launcher.Key]); !settings.Init && lxc.SetsCommand(raw.Config[renderer.SignalKey]) {
		orInit = ", or init = true: process 1 ignores each signal for which it has no handler"
	}
	c.Warn("Instance killed", "instance %s did not stop within %s and was killed. %s "+
		"If the software needs more time, increase stop_timeout (in Compose, stop_grace_period). If it ignores the request to stop, set stop_signal%s.",
		raw.Name, retry.Text(limit), lost, orInit)
}

// ExpectExit prepares an instance whose software is about to exit for good. If Incus 7.0 restarts an instance while it deletes it, a folder
// remains, and no instance of that name can be created any more.
func (c *Client) ExpectExit(ctx context.Context, i *inventory.Instance) error {
	if i.Unreachable() {
		return nil
	}
	_, err := c.endRestarts(ctx, i.Name)
	return err
}

// endRestarts makes sure that Incus won't start an instance by itself after its next stop. It returns the instance, or nil if it is gone.
func (c *Client) endRestarts(ctx context.Context, name string) (*incus.Instance, error) {
	raw, _, err := c.Incus.GetInstance(ctx, name)
	if err == nil && app.IsTrue(raw.ExpandedConfig[renderer.RestartKey]) {
		// Incus is busy while it cleans up after a crash.
		err = retry.WhileBusy(ctx, c.Clock, c.Clock.Now().Add(retry.DeleteTimeout), func() error {
			return c.Tag(ctx, name, raw.Description, inventory.PauseRestarts(raw.Config))
		})
		if err == nil {
			c.awaitRestart(ctx, name)
		} else if isUnchangeable(err) && ctx.Err() == nil {
			err = nil // it can still be stopped
		}
	}
	if err != nil {
		_, err = retry.Gone(err)
		return nil, err
	}
	return raw, nil
}

// isUnchangeable reports whether a write has failed because of the instance, as it does if the instance breaks a restriction of its project.
func isUnchangeable(err error) bool {
	return !retry.Temporary(err) && !errors.Is(err, incus.ErrForbidden)
}

// awaitRestart waits for a restart that may have begun. Incus shows such an instance as stopped.
func (c *Client) awaitRestart(ctx context.Context, name string) {
	for end := c.Clock.Now().Add(retry.RestartTimeout); c.isStopped(ctx, name) && c.Clock.Now().Before(end); {
		if c.Clock.Sleep(ctx, retry.BusyDelay) != nil {
			return
		}
	}
}

// ResumeRestarts undoes inventory.PauseRestarts. If the instance has crashed meanwhile, it makes up for the restart.
func (c *Client) ResumeRestarts(ctx context.Context, name string) error {
	raw, err := c.resumeRestarts(ctx, name)
	if err != nil || raw.Status != incus.StatusStopped || raw.Config[app.KeyEnds] != "" {
		return err
	}
	return c.start(ctx, name)
}

// resumeRestarts undoes endRestarts. It returns the instance as it was.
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
	now, _, err := c.Incus.GetInstance(ctx, name)
	return errors.Is(err, incus.ErrNotFound) || (err == nil && now.Status == incus.StatusStopped)
}

// stopLateRestart stops an instance that runs although Stop has succeeded, and reports whether it has done so. A busy server may finish
// the restart after a crash later than awaitRestart waits.
func (c *Client) stopLateRestart(ctx context.Context, name string) bool {
	raw, _, err := c.Incus.GetInstance(ctx, name)
	if err != nil || !raw.Running() || raw.Config[app.KeyPaused] == "" {
		return false
	}
	c.Log(ctx, name+" has started by itself after its stop; stop it again", nil)
	return c.Stop(ctx, name, raw.Type == "virtual-machine") == nil
}
