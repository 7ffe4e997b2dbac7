package operation

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// RestartServices restarts services of a stack one after the other, and stops at the first that fails. choose returns their deployed
// configurations. It is called with the lock, so that no apply changes them afterwards. Errors contain a *rollout.Failure.
func RestartServices(ctx context.Context, e *rollout.Engine, stack network.Network,
	choose func(context.Context, *rollout.Engine) ([]plan.Request, error),
) (result rollout.Restarted, err error) {
	e, ctx, release, err := e.LockOwner(ctx, stack.Owner)
	if err != nil {
		return result, err
	}
	defer release()

	wants, err := choose(ctx, e)
	if err != nil {
		return result, unchanged(stack.Owner, "restart it", err)
	}

	var names []string
	for _, want := range wants {
		names = append(names, want.App.Name)
	}
	e, ctx, releaseServices, err := e.LockStack(ctx, stack.Owner, names)
	if err != nil {
		return result, err
	}
	defer releaseServices()

	if slices.ContainsFunc(wants, plan.Request.StartsFirst) { // a replica leaves the name of its service while it restarts
		links := &deploy.Links{Engine: e, Network: stack}
		if err := links.Load(ctx); err != nil {
			return result, unchanged(stack.Owner, "read its links", err)
		}
		e.Names = links
	}

	for _, want := range wants {
		one, err := e.Restart(ctx, want)
		if f, isFailure := errors.AsType[*rollout.Failure](err); isFailure {
			f.App = stack.Owner
			noteRestarted(f, result.Instances)
		}

		result.Instances = append(result.Instances, one.Instances...)
		result.Warnings.Add(one.Warnings...)
		if err != nil {
			return result, err
		}
	}
	return result, nil
}

// noteRestarted adds the instances of earlier services to the failure of a restart.
func noteRestarted(f *rollout.Failure, instances []string) {
	if len(instances) == 0 {
		return
	}
	f.Now = slices.DeleteFunc(f.Now, func(text string) bool { return text == "Nothing was changed." })
	f.Now = slices.Insert(f.Now, 0, "Restarted: "+inventory.Joined(instances)+".")
}
