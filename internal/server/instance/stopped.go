package instance

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file makes sure that instances stay stopped while snapshots of their volumes are taken. Incus may complete the automatic restart of a crashed
// instance long after a stop has succeeded. Such a restart is detected by comparing the instances' start times.

// stoppedTries limits the attempts of WhileStopped.
const stoppedTries = 3

// StartTimes holds the time of each instance's latest start, keyed by instance name.
type StartTimes map[string]time.Time

// Equal reports whether the start times are the same, which means that no instance has started between the two readings.
func (s StartTimes) Equal(other StartTimes) bool { return maps.EqualFunc(s, other, time.Time.Equal) }

// HaveEnded reports whether all processes of the instances have ended, even if Incus is still completing the stop. If so, it also returns their start
// times.
func (c *Client) HaveEnded(ctx context.Context, names []string) (StartTimes, bool) {
	starts := StartTimes{}
	for _, name := range names {
		raw, _, err := c.Incus.GetInstance(ctx, name)
		if err != nil {
			return nil, false
		}
		if runs, err := c.Incus.InstanceHasProcess(ctx, name); runs || err != nil {
			return nil, false
		}
		starts[name] = raw.LastUsedAt
	}
	return starts, true
}

// WhileStopped stops the instances and calls take, which takes the snapshots. If an instance has run during that call, it calls discard to delete the
// snapshots, and tries again.
func (c *Client) WhileStopped(ctx context.Context, names []string, take func(StartTimes) error, discard func() error) error {
	for try := 1; ; try++ {
		before, err := c.stopRunning(ctx, names)
		if err == nil {
			err = take(before)
		}
		if err != nil {
			return err
		}

		after, err := c.stopRunning(ctx, names)
		if err != nil || before.Equal(after) {
			return err
		}

		c.Log(ctx, "an instance has started by itself during the snapshots", nil)
		if err := discard(); err != nil {
			return err
		}
		if try == stoppedTries {
			return fmt.Errorf("one of %s keeps starting, so the snapshots would be inconsistent", inventory.Joined(names))
		}
	}
}

// stopRunning stops every instance that is not stopped yet, and returns the start times of all instances.
func (c *Client) stopRunning(ctx context.Context, names []string) (StartTimes, error) {
	starts := StartTimes{}
	for _, name := range names {
		raw, _, err := c.Incus.GetInstance(ctx, name)
		if err == nil && raw.Status != incus.StatusStopped {
			if err = c.Stop(ctx, name, raw.Type == "virtual-machine"); err == nil {
				raw, _, err = c.Incus.GetInstance(ctx, name) // Incus records a start only when it is complete
			}
		}
		if err != nil {
			return nil, fmt.Errorf("could not check that %s is stopped: %w", name, err)
		}
		starts[name] = raw.LastUsedAt
	}
	return starts, nil
}
