package instance

import (
	"context"
	"errors"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// restartLikelyWithin is how long after an automatic restart an instance is considered likely to crash again.
const restartLikelyWithin = time.Minute

// BetweenRestarts calls write, which changes the instance, at a time when Incus is not restarting the instance after a crash. If a restart is likely, it
// turns off automatic restarts for the duration of the call.
//
// Incus 7.0 accepts a change during such a restart, but starts the instance with its previous devices. A proxy device that the change removed is then
// never stopped, and keeps its port even after the instance is deleted.
func (c *Client) BetweenRestarts(ctx context.Context, name string, write func() error) error {
	raw, _, err := c.Incus.GetInstance(ctx, name)
	if err != nil {
		return err
	}
	if !c.mayRestart(raw) {
		return write()
	}

	_, err = c.disableRestarts(ctx, name)
	isAlive := raw.Running() || c.isRunning(ctx, name) // it ran before, or a restart has completed in the meantime
	if err == nil && isAlive {
		err = c.Clock.Sleep(ctx, retry.RestartTimeout) // Incus reports the instance as running before it starts the proxy devices
	}
	if err == nil {
		err = write()
	}

	return errors.Join(err, c.resumeAfterWrite(ctx, name, isAlive))
}

// mayRestart reports whether Incus may be restarting an instance right now, or the instance is likely to crash again soon.
func (c *Client) mayRestart(raw *incus.Instance) bool {
	if !app.IsTrue(raw.ExpandedConfig[renderer.RestartKey]) || raw.Status == incus.StatusFrozen {
		return false
	}
	if !raw.Running() { // Incus reports a restarting instance as stopped
		return true
	}

	restarts := inventory.RestartsOf(raw)
	return restarts != nil && c.Clock.Now().Sub(restarts.Last) < restartLikelyWithin
}

// resumeAfterWrite turns automatic restarts back on, and starts the instance if it crashed while they were off.
func (c *Client) resumeAfterWrite(ctx context.Context, name string, wasAlive bool) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	if _, err := c.resumeRestarts(ctx, name); err != nil {
		return err
	}

	if !wasAlive || !c.isStopped(ctx, name) {
		return nil
	}

	// The start fails if the program exits immediately. That is only a warning, so that it does not block the update or rollback that replaces the
	// broken program.
	const noTimeout, force = 0, false
	if err := c.setState(ctx, name, "start", noTimeout, force); err != nil && c.Warn != nil {
		c.Warn("Instance not started", "instance %s crashed while its ports were changed, and could not be started: %s\n"+
			"Unless this apply has replaced it, it is stopped. Fix the cause, and apply again.", name, err)
	}
	return nil
}
