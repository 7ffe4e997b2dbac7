package operation

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file hands images and data from a destroyed workload to the next one that is created. A destroy keeps images on the server, so that the creation
// doesn't depend on a registry. To "keep" an image is to give it an alias that protects it from deletion. Rename passes the data on to a workload with
// another name.

// Successor is the workload that Terraform creates right after a destroy when it replaces a resource.
type Successor struct {
	Name     string
	GetsData bool           // the successor takes over the volumes of the destroyed workload
	Images   []image.Wanted // empty if they were unknown at plan time
}

// prefetchForSuccessor downloads the successor's images, and keeps them together with the images that run now. This must happen before the destroy,
// because the workload may be the DNS server that Incus needs to reach a registry.
func prefetchForSuccessor(ctx context.Context, e *rollout.Engine, w retained.Workload, next Successor) error {
	e, err := retained.On(e).WithKeptImages(ctx, w)
	if err != nil {
		return err
	}
	running, err := retained.On(e).RunningImages(ctx, w)
	if err != nil {
		return err
	}
	needed, err := retained.On(e).FetchImages(ctx, next.Images)
	if err != nil {
		return err
	}
	return retained.On(e).KeepImages(ctx, retained.Workload{Name: next.Name, IsStack: w.IsStack}, slices.Concat(needed, running))
}

// keepImages keeps the images that a successor needs, and the images that last ran on the workload's data. A failure with the successor's images is an
// error, which prevents the destroy. Any other failure is only a warning.
func keepImages(ctx context.Context, e *rollout.Engine, w retained.Workload, next *Successor) (app.Warnings, error) {
	if next != nil {
		if err := prefetchForSuccessor(ctx, e, w, *next); err != nil {
			return nil, &rollout.Failure{
				Kind: rollout.ErrImage, App: w.Name, Doing: "prepare its replacement", Cause: err, Now: []string{"It was not destroyed."},
				Advice: "Check the name of the image, and apply again when its registry answers.",
			}
		}
		if next.GetsData { // no data is left behind, and the running images are already kept for the successor
			return nil, nil
		}
	}

	warnings, err := keepImagesForData(ctx, e, w)
	if err != nil {
		warnings = append(warnings, app.Warningf("Cleanup incomplete", "%s. To start on its data again, it needs its registry.", err))
	}
	return warnings, nil
}

// keepImagesForData keeps the running images if the workload leaves data behind. The warning tells the user how to delete the images.
func keepImagesForData(ctx context.Context, e *rollout.Engine, w retained.Workload) (warnings app.Warnings, err error) {
	running, err := retained.On(e).RunningImages(ctx, w)
	if err != nil || len(running) == 0 {
		return nil, err
	}
	hasData, err := retained.On(e).RetainsData(ctx, w)
	if err != nil || !hasData {
		return nil, err
	}
	if err := retained.On(e).KeepImages(ctx, w, running); err != nil {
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

// useKeptImages lets a creation use the images that an earlier destroy has kept, so that it needs no registry.
func useKeptImages(ctx context.Context, o *operation) (err error) {
	if !slices.ContainsFunc(o.requests(), func(want plan.Request) bool { return want.Prior.New }) {
		return nil
	}

	err = retry.WhileTemporary(ctx, o.engine.Clock, func() (err error) {
		o.engine, err = retained.On(o.engine).WithKeptImages(ctx, o.workload(nil))
		return err
	})
	o.recoveryJob.Engine = o.engine // the restore of a backup must use the new engine too
	return failureBeforeChange(o.owner(), "find its images", err)
}

// releaseImages deletes the aliases that have protected the kept images, now that the workload exists again.
func releaseImages(ctx context.Context, o *operation) error {
	if err := retained.On(o.engine).ReleaseImages(ctx, o.workload(nil)); err != nil {
		o.Warnings.Addf("Cleanup incomplete", "could not delete the aliases that have kept its images: %s.", err)
	}
	return nil
}

// Rename gives a workload that is about to be created the data that it had under its previous name. It holds the locks of both names, and reports
// whether it has taken over any such data completely. Errors contain a *rollout.Failure.
func Rename(ctx context.Context, e *rollout.Engine, r retained.Renaming) (renamed bool, err error) {
	for _, name := range slices.Sorted(slices.Values([]string{r.From, r.To})) { // always lock in the same order
		var release func()
		e, ctx, release, err = e.LockOwner(ctx, name)
		if err != nil {
			return false, err
		}
		defer release()
	}

	renamed, err = retained.On(e).Rename(ctx, r)
	doing := "take over the data of " + r.From
	if failedHalfway := err != nil && renamed; !failedHalfway {
		return renamed, failureBeforeChange(r.To, doing, err)
	}
	return false, &rollout.Failure{
		Kind: err, App: r.To, Doing: doing, Cause: err, Now: []string{"It doesn't run. Its data is kept."}, Advice: "Fix the cause and apply again.",
	}
}
