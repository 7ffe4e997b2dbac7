package operation

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file has what a destroy leaves to the next creation.

// Successor is the workload that Terraform creates right after a destroy, in a replacement.
type Successor struct {
	Name     string
	GetsData bool
	Images   []image.Wanted // none if the plan didn't know them
}

// provideFor gets and keeps the images of a successor while the workload still runs, which may be the server's name server.
func provideFor(ctx context.Context, e *rollout.Engine, w rollout.Workload, next Successor) error {
	e, err := e.WithKeptImages(ctx, w)
	if err != nil {
		return err
	}
	running, err := e.RunningImages(ctx, w)
	if err != nil {
		return err
	}
	needed, err := e.FetchImages(ctx, next.Images)
	if err != nil {
		return err
	}
	return e.KeepImages(ctx, rollout.Workload{Name: next.Name, IsStack: w.IsStack}, slices.Concat(needed, running))
}

// keepImages keeps what the successor of a workload needs, and the images that have last run on its data. Only the former can stop a destroy.
func keepImages(ctx context.Context, e *rollout.Engine, w rollout.Workload, next *Successor) (app.Warnings, error) {
	if next != nil {
		if err := provideFor(ctx, e, w, *next); err != nil {
			return nil, &rollout.Failure{
				Kind: rollout.ErrImage, App: w.Name, Doing: "prepare its replacement", Cause: err, Now: []string{"It was not destroyed."},
				Advice: "Check the name of the image, and apply again when its registry answers.",
			}
		}
		if next.GetsData {
			return nil, nil
		}
	}

	warnings, err := keepForData(ctx, e, w)
	if err != nil {
		warnings = append(warnings, app.Warningf("Cleanup incomplete", "%s. To start on its data again, it needs its registry.", err))
	}
	return warnings, nil
}

func keepForData(ctx context.Context, e *rollout.Engine, w rollout.Workload) (warnings app.Warnings, err error) {
	running, err := e.RunningImages(ctx, w)
	if err != nil || len(running) == 0 {
		return nil, err
	}
	hasData, err := e.LeavesData(ctx, w)
	if err != nil || !hasData {
		return nil, err
	}
	if err := e.KeepImages(ctx, w, running); err != nil {
		return nil, err
	}

	command := "incus image delete"
	for _, k := range running {
		if word := fmt.Sprintf(" %.12s", k.Fingerprint); !strings.Contains(command, word) {
			command += word
		}
	}
	text := fmt.Sprintf("its images were kept, so that the same version can start again without a registry. If nothing else uses them, `%s` deletes them. "+
		"`homelabops df` lists all that is left over.", command)
	return app.Warnings{{Title: "Images kept", Text: text}}, nil
}

// useKeptImages lets a creation do without a registry.
func useKeptImages(ctx context.Context, o *operation) (err error) {
	if !slices.ContainsFunc(o.apps(), func(want plan.Request) bool { return want.Prior.New }) {
		return nil
	}

	err = retry.WhileTemporary(ctx, o.engine.Clock, func() (err error) {
		o.engine, err = o.engine.WithKeptImages(ctx, o.workload(nil))
		return err
	})
	o.backup.Engine = o.engine
	return unchanged(o.owner(), "find its images", err)
}

func releaseImages(ctx context.Context, o *operation) error {
	if err := o.engine.ReleaseImages(ctx, o.workload(nil)); err != nil {
		o.Warnings.Addf("Cleanup incomplete", "could not delete the aliases that have kept its images: %s.", err)
	}
	return nil
}

// Rename gives a workload that is about to be created the data of its former name. It reports whether there was any.
// Errors contain a *rollout.Failure.
func Rename(ctx context.Context, e *rollout.Engine, r rollout.Renaming) (renamed bool, err error) {
	for _, name := range slices.Sorted(slices.Values([]string{r.From, r.To})) {
		var release func()
		e, ctx, release, err = e.LockOwner(ctx, name)
		if err != nil {
			return false, err
		}
		defer release()
	}

	renamed, err = e.Rename(ctx, r)
	doing := "take over the data of " + r.From
	if err == nil || !renamed {
		return renamed, unchanged(r.To, doing, err)
	}
	return false, &rollout.Failure{
		Kind: err, App: r.To, Doing: doing, Cause: err, Now: []string{"It doesn't run. Its data is kept."}, Advice: "Fix the cause and apply again.",
	}
}
