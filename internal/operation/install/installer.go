package install

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// installer creates, replaces and deletes the agents of one backup, monitor or Docker socket. Its errors contain a *rollout.Failure.
type installer struct {
	engine      *rollout.Engine
	kind        string // the type of the resource, which is the prefix of the lock's name
	name        string // the name of the resource
	settingsKey string // the instance config key that stores an agent's settings
}

// lock takes the resource's lock, and returns an installer whose engine holds it. Taking the lock also creates the Incus project that stores the locks,
// which must exist before an agent's certificate can be restricted to it.
func (i installer) lock(ctx context.Context) (installer, context.Context, func(), error) {
	locked, ctx, release, err := i.engine.LockOwner(ctx, i.kind+"."+i.name)
	i.engine = locked
	return i, ctx, release, err
}

// replace deploys a new agent for each placement (a node, with the agent's settings there), one at a time, and then removes the certificates that are
// no longer in use. It returns the names of the new instances.
//
// prepare returns the request for an agent. If an agent fails after it has printed some output, addAdvice may add advice to the failure. addAdvice may
// be nil.
func (i installer) replace(ctx context.Context, placements []placement,
	prepare func(placement) (plan.Request, error), addAdvice func(placement, *rollout.Failure),
) (instances []string, warnings app.Warnings, err error) {
	defer func() {
		warnings = append(warnings, certificateCleanupWarnings(deleteUnusedCertificates(ctx, i.engine, i.settingsKey, placements...))...)
	}()

	for _, p := range placements {
		want, err := prepare(p)
		if err != nil {
			return nil, warnings, err
		}

		result, err := i.engine.Apply(ctx, want)
		// Drop the warnings about the metadata of the agent's image.
		warnings = append(warnings, slices.DeleteFunc(result.Warnings, func(w app.Warning) bool { return w.IsAboutImage })...)
		if f, isFailure := errors.AsType[*rollout.Failure](err); isFailure && f.Output != "" && addAdvice != nil {
			addAdvice(p, f)
		}
		if err != nil {
			return nil, warnings, err
		}
		instances = append(instances, p.settings.Instance)
	}
	return instances, warnings, nil
}

// delete deletes the agents of the given placements, and their certificates. If beforeDelete is not nil, it is called for each placement before its
// agents are deleted.
func (i installer) delete(ctx context.Context, placements []placement, beforeDelete func(placement) error) error {
	for _, p := range placements {
		if len(p.existingAgents) == 0 {
			continue
		}
		if beforeDelete != nil {
			if err := beforeDelete(p); err != nil {
				return i.failure("delete its agent", err)
			}
		}
		var noPriorState inventory.App
		if _, err := i.engine.Destroy(ctx, p.settings.Instance, noPriorState); err != nil {
			return err
		}
	}
	return i.failure("delete its certificate", deleteUnusedCertificates(ctx, i.engine, i.settingsKey, placements...))
}

// failure wraps cause in a *rollout.Failure, or returns nil if cause is nil. action completes the sentence "Could not ...".
func (i installer) failure(action string, cause error) error {
	if cause == nil {
		return nil
	}
	return &rollout.Failure{Kind: cause, App: i.name, Doing: action, Cause: cause}
}
