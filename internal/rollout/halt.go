package rollout

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Halt stops an App for `running = false`. The App stays stopped, even across reboots, until an apply starts it. Halt leaves the leftovers of an
// interrupted rollout to that apply. Errors are of type *Failure.
func (e *Engine) Halt(ctx context.Context, name string, prior inventory.App) (app.Warnings, error) {
	locked, ctx, release, err := e.lock(ctx, name)
	if err != nil {
		return nil, adviseRetry(ctx, err)
	}
	defer release(false) // false: the App still exists

	seen, err := locked.Observe(ctx, name, prior)
	if err != nil {
		return nil, unchanged(nil, name, "read its instances", err)
	}
	if offline := seen.Unreachable(); len(offline) > 0 {
		return nil, unchanged(inventory.ErrOffline, name, "stop it", fmt.Errorf("the node of %s can't be reached", inventory.Joined(offline)))
	}

	s := locked.newScope(name)
	// The router switches traffic. Its publisher gets no ports and no instances, because a stopped App publishes nothing.
	s.router = traffic.NewRouter(locked.Incus, locked.newUpstreams(), traffic.Route{Before: seen, Ports: s.newPublisher(seen, nil, nil)}, s.warn)
	defer s.router.Close()
	s.router.AnnounceStop(ctx) // tell the Apps that depend on this one
	for _, i := range slices.Backward(seen.Instances()) {
		if err := retry.WhileTemporary(ctx, s.Clock, func() error { return s.halt(ctx, i) }); err != nil {
			return s.warnings, adviseRetry(ctx, s.partwayFailure("stop "+i.Name, i.Name, err))
		}
	}

	// Recompute the order in which the server starts Apps at boot, because that order may have relied on this App's start delay.
	s.arrangeBoot(ctx, inventory.App{Name: name})
	return s.warnings, nil
}

// halt tags an instance so that it doesn't start at boot, and then stops it.
func (s *scope) halt(ctx context.Context, i *inventory.Instance) error {
	// app.KeyExitPolicy marks a program that is allowed to exit. A suspended instance was stopped by an update to make way for its replacement.
	hasEnded := !i.Running() && i.Config[app.KeyExitPolicy] != "" && !app.IsTrue(i.Config[inventory.BootKey])
	if hasEnded || i.Suspended { // already stopped, and not started at boot
		return nil
	}

	s.log(ctx, "stop "+i.Name, app.StepLogFields())
	if err := s.instances.Tag(ctx, i.Name, i.Description, inventory.Halt(i.Config)); err != nil {
		return err
	}
	return s.instances.Stop(ctx, i.Name, i.VM)
}
