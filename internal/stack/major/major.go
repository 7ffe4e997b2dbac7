// Package major upgrades the data of a stack's PostgreSQL service to a later major version. A copy of the old instance dumps the databases, and an
// instance of the new image loads the dump into the same volume. The upgrade runs after the restore point is taken, so a failure at any step can be rolled
// back.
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
	commonScript string
	//go:embed dump.sh
	dumpScript string
	//go:embed load.sh
	loadScript string
)

// The names of the two steps. Each is passed to its script as $0.
const (
	Dump = "dump"
	Load = "load"
)

// Upgrade converts the data of one PostgreSQL service to a new major version.
type Upgrade struct {
	App      string
	From, To string // the major versions
	Volume   renderer.CommonVolume
	Folder   string // the new version's data folder, within the volume
	Old      string // the fingerprint of the image that wrote the data
}

// String describes the upgrade for messages.
func (u Upgrade) String() string { return fmt.Sprintf("upgrade PostgreSQL %s to %s", u.From, u.To) }

// Run converts the data. Nothing else may use the volume meanwhile. wants must include the request of the service. volumeOwner is the owner of the
// volumes to convert, with which their names begin. That is the stack itself, unless the update is rehearsed on copies of the stack's volumes.
//
// Each line that the scripts print is returned as a warning.
func (u Upgrade) Run(ctx context.Context, e *rollout.Engine, wants []plan.Request, volumeOwner string) (warnings app.Warnings, err error) {
	c := conversion{Upgrade: u, instances: e.Instances(), volumeOwner: volumeOwner}
	if needed, err := c.prepare(ctx, e, wants); err != nil || !needed {
		return nil, err
	}

	c.instances.Log(ctx, u.String(), app.StepLogFields())
	var dumpNotes, loadNotes string

	// To save time, the new instance starts during the dump, and the copy of the old instance is deleted during the load.
	var dumping errgroup.Group
	dumped := make(chan bool, 1)
	dumping.Go(func() error {
		defer close(dumped)
		return c.withInstance(ctx, c.dumpInstanceRequest(), func(name string) (err error) {
			dumpNotes, err = c.runScript(ctx, name, Dump, dumpScript)
			dumped <- err == nil
			return err
		})
	})
	err = c.withInstance(ctx, c.loadInstanceRequest(), func(name string) (err error) {
		if !<-dumped {
			return nil
		}
		loadNotes, err = c.runScript(ctx, name, Load, loadScript)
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
