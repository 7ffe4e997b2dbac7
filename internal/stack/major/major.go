// Package major takes the PostgreSQL of a stack to a later major version. A copy of the old instance dumps the data, and the new image loads it
// into the same volume. That happens after the restore point, which is the way back from each step.
package major

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

var (
	//go:embed common.sh
	common string
	//go:embed dump.sh
	dump string
	//go:embed load.sh
	load string
)

// The names under which the scripts run.
const (
	Dump = "dump"
	Load = "load"
)

// Upgrade converts the data of one PostgreSQL service to a new major version.
type Upgrade struct {
	App      string
	From, To string // the major versions
	Volume   renderer.CommonVolume
	Folder   string // in the volume, for the data of the new version
	Old      string // the fingerprint of the image that has written the data
}

// String names the upgrade in messages.
func (u Upgrade) String() string { return fmt.Sprintf("upgrade PostgreSQL %s to %s", u.From, u.To) }

// Run converts the data, which nothing else may use. wants has the request of the service. If holder is not the owner of the volumes, it
// converts their copies that belong to holder.
func (u Upgrade) Run(ctx context.Context, e *rollout.Engine, wants []plan.Request, holder string) (warnings app.Warnings, err error) {
	c := conversion{Upgrade: u, instances: e.Instances(), holder: holder}
	if needed, err := c.prepare(ctx, e, wants); err != nil || !needed {
		return nil, err
	}

	c.instances.Log(ctx, u.String(), app.IsStep())
	var dumpNotes, loadNotes string
	var dumping errgroup.Group // the second instance starts during the dump, and the first is deleted during the load
	dumped := make(chan bool, 1)
	dumping.Go(func() error {
		defer close(dumped)
		return c.in(ctx, c.oldPost(), func(name string) (err error) {
			dumpNotes, err = c.run(ctx, name, Dump, dump)
			dumped <- err == nil
			return err
		})
	})
	err = c.in(ctx, c.newPost(), func(name string) (err error) {
		if !<-dumped {
			return nil
		}
		loadNotes, err = c.run(ctx, name, Load, load)
		return err
	})
	if err := errors.Join(dumping.Wait(), err); err != nil {
		return nil, retry.ExplainCancel(err)
	}

	for note := range strings.Lines(strings.ToValidUTF8(dumpNotes+loadNotes, "?")) {
		warnings = append(warnings, app.Warning{Title: "Work left after the upgrade", Text: "in " + u.App + ": " + strings.TrimSpace(note)})
	}
	return warnings, nil
}
