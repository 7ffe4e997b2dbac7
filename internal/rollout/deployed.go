package rollout

import (
	"cmp"
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// deployed is an App that is restarted or switched over outside any apply. It wraps a run whose plan changes nothing, so that it can drain, stop and
// check instances with the same code as an update.
type deployed struct{ *run }

// withDeployed locks a deployed App, and calls do with a run whose plan changes nothing. doing names the task in error messages, such as "restart
// it".
func withDeployed(ctx context.Context, e *Engine, want plan.Request, names traffic.Names, doing string,
	check func(inventory.App) error, do func(context.Context, deployed) error,
) error {
	name := want.App.Name
	locked, ctx, release, err := e.lock(ctx, name)
	if err != nil {
		return err
	}
	defer release(false) // false: the App still exists

	seen, err := locked.Observe(ctx, name, inventory.App{})
	if err == nil {
		err = check(seen)
	}
	if err != nil {
		return unchanged(nil, name, doing, err)
	}

	r, err := newIdleRun(ctx, locked, want, seen, names)
	if err != nil {
		return unchanged(nil, name, doing, err)
	}
	defer r.router.Close()
	return do(ctx, deployed{r})
}

// checkPromotable is checkRestartable for a forced promotion. It accepts an interrupted apply, because no apply can finish that without a leader.
func checkPromotable(seen inventory.App) error {
	if seen.First() != nil && !seen.Halted() && !seen.Unfinished() {
		return nil
	}
	return checkRestartable(seen)
}

// checkRestartable returns an error if the App's instances can't be read, or are in a state from which only an apply may start them.
func checkRestartable(seen inventory.App) error {
	switch {
	case seen.First() == nil && len(seen.Hidden) > 0: // no active instance is visible, but some may be on offline nodes
		return seen.HiddenError()
	case seen.Halted():
		return errors.New("running = false has stopped it. Remove that line, and apply")
	case seen.WasInterrupted(), seen.Unfinished():
		return errors.New("an apply was interrupted. Apply again first")
	}
	return nil
}

// newIdleRun returns a run whose plan changes nothing. If the App's type needs secrets, it reads them from the first instance.
func newIdleRun(ctx context.Context, e *Engine, want plan.Request, seen inventory.App, names traffic.Names) (*run, error) {
	kind, err := e.Types.Get(want.App.Type)
	if err != nil {
		return nil, err
	}

	p := plan.Unchanged(seen)
	p.Class, _ = plan.ClassOf(kind, want.App)
	want.Prior = plan.Prior{App: seen, Generations: map[string]int{}}
	for _, t := range p.Tasks {
		want.Prior.Generations[t.Replica.Key] = t.Generation
	}

	if reader, has := kind.(renderer.SecretReader); has {
		want.App.Secrets, err = reader.ReadSecrets(ctx, e.Instances(), want.App, seen.First().Name)
		if err != nil {
			return nil, err
		}
	}

	r, err := newRun(ctx, e, Planned{Want: want, Seen: seen, Plan: p}, kind, names)
	if err != nil {
		return nil, err
	}
	newGroup([]plan.Request{want}).add(r)
	r.addReplicas(nil) // nil: no new instance needs a node
	// Unlike in an update, a restarted member keeps its data, so give it time to write that data to disk.
	if r.members != nil {
		r.instances.StopTimeout = cmp.Or(r.instances.StopTimeout, retry.CleanStopTimeout)
	}
	return r, nil
}

// hasPeers reports whether the App is a cluster with more than one member, counting those on offline nodes.
func (d deployed) hasPeers() bool {
	return d.members != nil && len(d.seen.Instances())+len(d.seen.Hidden) > 1
}
