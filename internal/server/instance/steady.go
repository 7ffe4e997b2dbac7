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

// unsteadyFor is how long after a restart the next one is likely.
const unsteadyFor = time.Minute

// WhileSteady calls write at a time when Incus doesn't restart the instance after a crash.
//
// Incus 7.0 accepts a write during such a restart, but starts the devices that the instance had before. Nothing ever stops a proxy device that
// the write has removed, so it keeps its port even after the instance is deleted.
func (c *Client) WhileSteady(ctx context.Context, name string, write func() error) error {
	raw, _, err := c.Incus.GetInstance(ctx, name)
	if err != nil {
		return err
	}
	if !c.mayRestart(raw) {
		return write()
	}

	_, err = c.endRestarts(ctx, name)
	isAlive := raw.Running() || c.isRunning(ctx, name)
	if err == nil && isAlive {
		err = c.Clock.Sleep(ctx, retry.RestartTimeout) // Incus shows it as running before it starts the proxy devices
	}
	if err == nil {
		err = write()
	}

	return errors.Join(err, c.letRun(ctx, name, isAlive))
}

// mayRestart reports whether an instance may be between two runs, or about to crash again.
func (c *Client) mayRestart(raw *incus.Instance) bool {
	if !app.IsTrue(raw.ExpandedConfig[renderer.RestartKey]) || raw.Status == incus.StatusFrozen {
		return false
	}
	if !raw.Running() {
		return true
	}

	restarts := inventory.RestartsOf(raw)
	return restarts != nil && c.Clock.Now().Sub(restarts.Last) < unsteadyFor
}

// letRun turns the restarts on again, and makes up for one that the instance has missed.
func (c *Client) letRun(ctx context.Context, name string, wasAlive bool) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	if _, err := c.resumeRestarts(ctx, name); err != nil {
		return err
	}

	if !wasAlive || !c.isStopped(ctx, name) {
		return nil
	}

	// The start fails if the program exits at once. That must not fail the update or the rollback that replaces this program.
	if err := c.setState(ctx, name, "start", 0, false); err != nil && c.Warn != nil {
		c.Warn("Instance not started", "instance %s crashed while its ports were changed, and could not be started: %s\n"+
			"Unless this apply has replaced it, it is stopped. Fix the cause, and apply again.", name, err)
	}
	return nil
}
