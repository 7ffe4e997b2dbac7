package instance

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// setState starts, stops, freezes or unfreezes an instance, and waits until this is done.
func (c *Client) setState(ctx context.Context, name, action string, timeout time.Duration, force bool) error {
	ctx, stop := context.WithTimeout(ctx, retry.OperationTimeout+timeout)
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
		if action == "freeze" {
			return now.Status == incus.StatusFrozen, nil
		}
		return now.Running(), nil
	})
}

// Start starts an instance, and runs its post_start hooks.
func (c *Client) Start(ctx context.Context, name string) error {
	raw, err := c.resumeRestarts(ctx, name)
	if err == nil {
		err = c.start(ctx, name)
	}
	if err != nil || raw.Running() {
		return err
	}
	// A candidate gets app.KeyStarted with its promotion. A write while its program exits would block Incus 7.0.2 for 10 seconds.
	if raw.Devices[app.LogDevice] != nil && raw.Config[app.KeyPhase] != string(app.Candidate) {
		c.noteStart(ctx, name)
	}
	return c.runPostStart(ctx, raw)
}

// StartOnce is like Start, but writes nothing, so the automatic restarts that Stop has turned off stay off. If the program exits, the instance stays
// stopped and keeps its output. Call ConfirmStart once the outcome is known.
func (c *Client) StartOnce(ctx context.Context, name string) error {
	raw, _, err := c.Incus.GetInstance(ctx, name)
	if err == nil {
		err = c.start(ctx, name)
	}
	if err != nil || raw.Running() {
		return err
	}
	return c.runPostStart(ctx, raw)
}

// ConfirmStart makes the writes that StartOnce has left out. It starts nothing.
func (c *Client) ConfirmStart(ctx context.Context, name string) error {
	raw, err := c.resumeRestarts(ctx, name)
	if err == nil && raw.Devices[app.LogDevice] != nil {
		c.noteStart(ctx, name)
	}
	return err
}

func (c *Client) runPostStart(ctx context.Context, raw *incus.Instance) error {
	name := raw.Name
	err := c.runHooks(ctx, raw, launcher.PostStart)
	if err != nil && raw.Config[app.KeyExitPolicy] == "" && c.soon(ctx, func() bool { return c.isStopped(ctx, name) }) {
		return nil // the program has exited, which its health gate finds
	}
	return err
}

// noteStart writes app.KeyStarted. After an error, this start counts as one restart.
func (c *Client) noteStart(ctx context.Context, name string) {
	if raw, _, err := c.Incus.GetInstance(ctx, name); err == nil {
		_ = c.Tag(ctx, name, raw.Description, map[string]string{app.KeyStarted: strconv.FormatInt(raw.LastUsedAt.Unix(), 10)})
	}
}

// start starts an instance. The request can fail because an earlier apply is already starting it, so after a failure start waits
// briefly for the instance to come up, then retries once.
func (c *Client) start(ctx context.Context, name string) error {
	err := c.setState(ctx, name, "start", 0, false)
	if err == nil || errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrBusy) || ctx.Err() != nil {
		return err
	}
	if c.soon(ctx, func() bool { return c.isRunning(ctx, name) }) {
		return nil
	}
	if ctx.Err() != nil {
		return err
	}
	return c.explainStart(ctx, name, c.setState(ctx, name, "start", 0, false))
}

func (c *Client) isRunning(ctx context.Context, name string) bool {
	now, _, err := c.Incus.GetInstance(ctx, name)
	return err == nil && now.Running()
}

// soon reports whether a condition becomes true within retry.StateTimeout.
func (c *Client) soon(ctx context.Context, condition func() bool) bool {
	for end := c.Clock.Now().Add(retry.StateTimeout); !condition(); {
		if c.Clock.Sleep(ctx, retry.BusyDelay) != nil || !c.Clock.Now().Before(end) {
			return false
		}
	}
	return true
}

// Unfreeze resumes a frozen instance.
func (c *Client) Unfreeze(ctx context.Context, name string) error {
	return c.setState(ctx, name, "unfreeze", 0, false)
}

// SetCommand changes the command of an OCI container and restarts it. It does nothing if the command is unchanged, or if the instance runs a
// system image.
func (c *Client) SetCommand(ctx context.Context, name string, command []string) error {
	now, _, err := c.Incus.GetInstance(ctx, name)
	if err != nil {
		return err
	}
	config := renderer.Container{Command: command}.Config()
	settings, launched := launcher.Parse(now.Config[launcher.Key])
	switch old := now.Config[renderer.CommandKey]; {
	case old == "" || old == config[renderer.CommandKey] || slices.Equal(settings.Command, command):
		return nil
	case launched:
		settings.Command = command
		config[launcher.Key] = settings.Text()
		if old == launcher.Path {
			delete(config, renderer.CommandKey)
		}
	case now.Config[renderer.RawLXCKey] != "":
		config[renderer.RawLXCKey] = lxc.WithCommand(now.Config[renderer.RawLXCKey], command)
	}
	if err := c.Stop(ctx, name, false); err != nil { // stop before the patch, so that a retry after an interruption still sees the old command
		return err
	}
	if err := c.Incus.PatchInstance(ctx, name, incus.InstancePatch{Config: config}, ""); err != nil {
		return err
	}
	return c.Start(ctx, name)
}
