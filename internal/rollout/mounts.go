package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

const (
	mountTries      = 3
	mountsUnchecked = "Mounts not checked"
)

// checkMounts completes the health gate of a new instance: it returns an error if the instance doesn't see its volumes or files.
// gate is the result of the health checks. If they have failed, a hidden volume or file may be the cause.
func (r *run) checkMounts(ctx context.Context, rep *replica, gate error) error {
	if gate != nil && (!errors.As(gate, new(gateError)) || rep.next.Seen == nil) {
		return gate
	}
	if gate != nil && !rep.next.Seen.Running {
		return r.instances.ExplainExit(ctx, rep.next.Name, gate)
	}
	hidden, err := r.findHidden(ctx, rep.next.Seen, rep.want.Spec.NeededFiles())
	switch {
	case len(hidden) > 0:
		return errors.Join(refusedError{joinHidden(hidden)}, gate)
	case gate != nil || err == nil:
		return gate
	case ctx.Err() != nil:
		return explainCancel(context.Cause(ctx))
	case retry.Temporary(err):
		return fmt.Errorf("could not check its mounts: %w", err)
	}
	// For example, the client may not be allowed to use SFTP.
	r.warn(mountsUnchecked, "could not check that %s sees its volumes and files: %s.", rep.next.Name, err)
	return nil
}

// findHidden is mount.Find with retries.
func (e *Engine) findHidden(ctx context.Context, i *inventory.Instance, files []renderer.File) ([]mount.Hidden, error) {
	for try := 1; ; try++ {
		limited, stop := context.WithTimeout(ctx, retry.ReadBackLimit)
		hidden, err := mount.Find(limited, e.Incus, i, files)
		stop()
		if err == nil || try == mountTries || e.Clock.Sleep(ctx, retry.RetryPause) != nil {
			return hidden, err
		}
	}
}

func joinHidden(hidden []mount.Hidden) error {
	const shown = 10 // one mount can hide all files of a website
	var all []error
	for _, h := range hidden[:min(len(hidden), shown)] {
		all = append(all, h)
	}
	return errors.Join(all...)
}

// dataInMemory returns a problem for each instance that a plan replaces, and whose data would be lost by the stop.
func (e *Engine) dataInMemory(ctx context.Context, p plan.Plan, seen inventory.App) []inventory.Problem {
	var all []inventory.Problem
	for _, t := range p.Tasks {
		replica := seen.Replicas[t.Replica.Key]
		if t.Action != plan.Replace || replica == nil || replica.Active == nil || !replica.Active.Running || !replica.Active.IsContainerImage() {
			continue
		}
		old := replica.Active
		hidden, err := e.findHidden(ctx, old, nil)
		if err != nil {
			all = append(all, inventory.Problem{Notice: mountsUnchecked, Err: fmt.Errorf("could not check that %s sees its volumes: %w", old.Name, err)})
		}
		if hidden = slices.DeleteFunc(hidden, func(h mount.Hidden) bool { return !h.InMemory }); len(hidden) > 0 {
			all = append(all, inventory.Problem{Err: fmt.Errorf("%[1]s would lose data when it stops. Back up the data while %[1]s runs. "+
				"Then run `incus stop %[1]s`, fix the cause, apply again, and restore the backup.\nCause: %[2]w", old.Name, joinHidden(hidden))})
		}
	}
	return all
}
