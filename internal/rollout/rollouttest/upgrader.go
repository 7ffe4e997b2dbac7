package rollouttest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file implements renderer.Upgrader for the simulated Database. In a major upgrade, a temporary helper instance converts a copy of the writer's
// volume, first as a rehearsal and then, with the writer stopped, for real.

// conversionTime is how long the simulated conversion of the data takes.
const conversionTime = 5 * time.Second

// CheckUpgrade implements renderer.Upgrader.
func (d *Database) CheckUpgrade(_ context.Context, c renderer.Cluster) (renderer.Writer, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, writer := range d.elect(d.servers()) {
		for _, p := range c.Running() {
			if p.Active && p.Instance == writer.Name {
				return renderer.Writer{Peer: p, Volume: c.App.Volumes[0]}, nil
			}
		}
	}
	return renderer.Writer{}, errors.New("there is no writer")
}

// PrepareUpgrade implements renderer.Upgrader.
func (d *Database) PrepareUpgrade(_ context.Context, u renderer.Upgrade) (renderer.Converter, error) {
	for _, name := range []string{u.Writer, u.Helper} {
		if i, _ := d.sim.Server.Instance(name); !i.Running() {
			return nil, fmt.Errorf("%s is not running", name)
		}
	}
	return converter{d, u}, nil
}

// WithoutClients implements renderer.Upgrader.
func (*Database) WithoutClients(a renderer.App) renderer.App {
	a.Params = renderer.Params{"access": "reject"}
	a.Replicas = 1
	a.Health = nil
	return a
}

// FinishUpgrade implements renderer.Upgrader.
func (d *Database) FinishUpgrade(context.Context, renderer.Machine, renderer.App, string) ([]string, error) {
	d.simulateWrite()
	return nil, nil
}

// converter converts the volume that the helper mounts. If it fails or is cancelled, no version can read that volume.
type converter struct {
	db *Database
	renderer.Upgrade
}

func (c converter) Rehearse(ctx context.Context) error { return c.convert(ctx, FailsRehearsal) }

func (c converter) Convert(ctx context.Context) error {
	if writer, _ := c.db.sim.Server.Instance(c.Writer); writer.Running() {
		c.db.sim.Violated("the data of %s is converted while it runs", c.Writer)
	}
	return c.convert(ctx, FailsConversion)
}

// convert clones the writer's volume and converts the clone. It fails if the App's new version is failingVersion.
func (c converter) convert(ctx context.Context, failingVersion string) error {
	if err := c.Clone(ctx); err != nil {
		return err
	}
	c.db.simulateWrite()

	helper, _ := c.db.sim.Server.Instance(c.Helper)
	old := c.db.readData(helper)
	if !helper.Running() || old.major == 0 || old.major >= majorOf(helper) {
		c.db.sim.Violated("%s (%s) is to convert a volume with %q", c.Helper, helper.Status, c.db.content(helper))
	}

	// The data is unreadable until the conversion has succeeded.
	if err := c.db.writeData(helper, volumeData{}); err != nil {
		return err
	}
	select {
	case <-time.After(conversionTime):
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if _, err := c.Machine.Exec(ctx, c.Helper, incus.ExecPost{Command: []string{"convert"}}); err != nil {
		return err
	}
	if c.App.Version == failingVersion {
		return &renderer.OutputError{Message: "the conversion failed", Instance: c.Helper, Output: "a table has an unknown type"}
	}
	return c.db.writeData(helper, volumeData{major: majorOf(helper), rows: old.rows})
}
