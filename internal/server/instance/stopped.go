package instance

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// stoppedTries limits the attempts of WhileStopped.
const stoppedTries = 3

// Starts has the time of the latest start of instances, by their names.
type Starts map[string]time.Time

// Equal reports whether no instance has started between two readings.
func (s Starts) Equal(other Starts) bool { return maps.EqualFunc(s, other, time.Time.Equal) }

// HaveEnded reports whether none of the instances has a process. Incus may still be stopping them.
func (c *Client) HaveEnded(ctx context.Context, names []string) (Starts, bool) {
	starts := Starts{}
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

// WhileStopped calls take until none of the instances has run during the call. It calls discard before each further attempt. Incus may finish
// the restart of a crashed instance long after a stop has succeeded.
func (c *Client) WhileStopped(ctx context.Context, names []string, take func(Starts) error, discard func() error) error {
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

// stopRunning stops those of the instances that run, and returns when each was last started.
func (c *Client) stopRunning(ctx context.Context, names []string) (Starts, error) {
	starts := Starts{}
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
