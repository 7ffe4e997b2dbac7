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
	engine *rollout.Engine
	kind   string // the prefix of the name of its lock
	name   string // of the resource
	tag    string // the key under which its agents have their settings
}

// lock returns an installer that has the lock of the resource. Taking it also creates the project of the locks, which has to exist before an
// agent's certificate can be restricted to it.
func (i installer) lock(ctx context.Context) (installer, context.Context, func(), error) {
	locked, ctx, release, err := i.engine.LockOwner(ctx, i.kind+"."+i.name)
	i.engine = locked
	return i, ctx, release, err
}

// replace gives each site a new agent, one after the other, and then removes the certificates of the old ones. prepare returns the request for
// an agent. explain may add advice to the failure of an agent that has started and has printed something; it may be nil.
func (i installer) replace(ctx context.Context, sites []site,
	prepare func(site) (plan.Request, error), explain func(site, *rollout.Failure),
) (instances []string, warnings app.Warnings, err error) {
	defer func() { warnings = append(warnings, notDistrusted(distrustUnused(ctx, i.engine, i.tag, sites...))...) }()

	for _, s := range sites {
		want, err := prepare(s)
		if err != nil {
			return nil, warnings, err
		}

		result, err := i.engine.Apply(ctx, want)
		warnings = append(warnings, slices.DeleteFunc(result.Warnings, func(w app.Warning) bool { return w.OfImage })...)
		if f, isFailure := errors.AsType[*rollout.Failure](err); isFailure && f.Output != "" && explain != nil {
			explain(s, f)
		}
		if err != nil {
			return nil, warnings, err
		}
		instances = append(instances, s.settings.Instance)
	}
	return instances, warnings, nil
}

// delete deletes the agents of some sites, and their certificates. retire is called for a site before its agents are deleted; it may be nil.
func (i installer) delete(ctx context.Context, sites []site, retire func(site) error) error {
	for _, s := range sites {
		if len(s.agents) == 0 {
			continue
		}
		if retire != nil {
			if err := retire(s); err != nil {
				return i.failure("delete its agent", err)
			}
		}
		if _, err := i.engine.Destroy(ctx, s.settings.Instance, inventory.App{}); err != nil {
			return err
		}
	}
	return i.failure("delete its certificate", distrustUnused(ctx, i.engine, i.tag, sites...))
}

// failure returns nil if cause is nil.
func (i installer) failure(doing string, cause error) error {
	if cause == nil {
		return nil
	}
	return &rollout.Failure{Kind: cause, App: i.name, Doing: doing, Cause: cause}
}
