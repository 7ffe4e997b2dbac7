package operation

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// RestartServices restarts services of a stack one at a time, and stops at the first failure. selectServices returns the deployed configurations of the
// services to restart. It is called while the stack is locked, so that no apply can change them before the restart. Errors contain a *rollout.Failure.
func RestartServices(ctx context.Context, e *rollout.Engine, stack network.Network,
	selectServices func(context.Context, *rollout.Engine) ([]plan.Request, error),
) (result rollout.RestartResult, err error) {
	e, ctx, release, err := e.LockOwner(ctx, stack.Owner)
	if err != nil {
		return result, err
	}
	defer release()

	wants, err := selectServices(ctx, e)
	if err != nil {
		return result, failureBeforeChange(stack.Owner, "restart it", err)
	}

	var names []string
	for _, want := range wants {
		names = append(names, want.App.Name)
	}
	// Only now are the names of the services known, to which the stack's lock must extend.
	e, ctx, releaseServices, err := e.LockStack(ctx, stack.Owner, names)
	if err != nil {
		return result, err
	}
	defer releaseServices()

	// In a service with rolling updates, a replica is taken out of the service's DNS name while it restarts. The stack's links (helper containers on
	// each node) answer for that name.
	var dnsNames traffic.Names
	if hasRollingService := slices.ContainsFunc(wants, plan.Request.StartsFirst); hasRollingService {
		links := &deploy.Links{Engine: e, Network: stack}
		if err := links.Load(ctx); err != nil {
			return result, failureBeforeChange(stack.Owner, "read its links", err)
		}
		dnsNames = links
	}

	for _, want := range wants {
		restarted, err := e.Restart(ctx, want, dnsNames)
		if f, isFailure := errors.AsType[*rollout.Failure](err); isFailure {
			f.App = stack.Owner
			addRestartedToFailure(f, result.Instances)
		}

		result.Instances = append(result.Instances, restarted.Instances...)
		result.Warnings.Add(restarted.Warnings...)
		if err != nil {
			return result, err
		}
	}
	return result, nil
}

// addRestartedToFailure makes a failure mention the instances of earlier services, which have already been restarted.
func addRestartedToFailure(f *rollout.Failure, instances []string) {
	if len(instances) == 0 {
		return
	}
	f.Now = slices.DeleteFunc(f.Now, func(text string) bool { return text == "Nothing was changed." })
	f.Now = slices.Insert(f.Now, 0, "Restarted: "+inventory.Joined(instances)+".")
}
