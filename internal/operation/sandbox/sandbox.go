// Package sandbox has the engine start a group of Apps under other names, on copies of their data, where nothing gets out.
// Package temporary has its names, and deletes it.
package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Sandbox is the sandbox of a group.
type Sandbox struct {
	Engine *rollout.Engine
	Wants  []plan.Request
	Layout network.Layout // has the names under which the Apps find each other; empty for a single App
	// StandIn returns the device that takes the place of a path of the server; nil to see that path read-only. It is optional.
	StandIn func(device map[string]string) map[string]string
	// SavedShares has the names of the shares for which StandIn is asked too.
	SavedShares []string
	// Convert changes the copies of the volumes, which belong to holder, as the update would. It is optional.
	Convert func(ctx context.Context, holder string) error
}

// Fill creates the volumes of a sandbox. names has the name in the sandbox for the owner and for each App; see volume.Identity.For.
type Fill func(ctx context.Context, live restore.Live, names map[string]string) error

// ErrUnhealthy means that the software has failed in the sandbox, and not the sandbox itself.
var ErrUnhealthy = errors.New("unhealthy in the sandbox")

// Passage describes a sandbox whose Apps were healthy.
type Passage struct {
	Startups string // how long each has taken
	Doubts   string // how their pages differ from those of the live instances; empty if they don't
}

// Run creates the sandbox, waits for all health gates, and deletes it. The caller must have the owner's lock, and must have swept.
func (s Sandbox) Run(ctx context.Context, fill Fill) (_ Passage, failure *rollout.Failure) {
	owner := rollout.OwnerOf(s.Wants)
	t, err := s.read(ctx)
	if err == nil {
		err = inventory.Errors(t.problems(ctx))
	}
	if err != nil {
		return Passage{}, &rollout.Failure{Kind: err, App: owner, Cause: err}
	}
	results, err := t.start(ctx, fill)
	s.Engine.Instances().Log(ctx, "delete the sandbox "+t.name, app.IsStep())
	left := s.Engine.Sweeper(nil).Sweep(ctx, owner)
	if err = cmp.Or(err, left); err == nil {
		return t.passage(results), nil
	}
	failure = &rollout.Failure{Kind: err, App: owner, Cause: retry.ExplainCancel(err)}
	if f := (*rollout.Failure)(nil); errors.As(err, &f) {
		failure.Instance = f.Instance
		failure.Checks = f.Checks
		failure.Output = f.Output
		failure.Cause = fmt.Errorf("could not %s: %w", f.Doing, f.Cause)
		failure.Kind = failure.Cause
	}
	if ctx.Err() == nil && (errors.Is(err, rollout.ErrGate) || errors.Is(err, rollout.ErrSettle) || errors.Is(err, health.ErrExited)) {
		failure.Kind = ErrUnhealthy
		failure.Advice = "The sandbox lacks " + strings.Join(append([]string{"the internet, your network, other stacks and Apps"}, t.lacks...), ", ") + "."
		if t.cramped { // it says nothing about the software
			failure.Cause = errors.New(failure.Cause.Error())
			failure.Kind, failure.Advice = failure.Cause, "The server may lack the memory for a second copy. Free some, and apply again."
		}
	}
	if left != nil {
		failure.Now = []string{fmt.Sprintf("The sandbox %s could not be deleted: %s. The next apply or destroy deletes it.", t.name, left)}
	}
	return Passage{}, failure
}

func (t *trial) start(ctx context.Context, fill Fill) ([]rollout.Result, error) {
	e := *t.Engine
	e.Leases = nil
	e.WithoutLogs = true
	e.Instances().Log(ctx, "create the sandbox "+t.name, app.IsStep())
	layout, err := t.layout()
	if err == nil {
		err = retry.WhileTemporary(ctx, e.Clock, func() error { return t.network.Connect(ctx, e.Incus, e.LockNetworks, layout, true) })
	}
	if err == nil {
		err = fill(ctx, t.live, t.names)
	}
	if err == nil && t.Convert != nil {
		err = t.Convert(ctx, t.name)
	}
	if err != nil {
		return nil, err
	}
	volumes, err := e.Volumes(nil).Named(ctx, t.project.Pools(), func(name string) bool { return strings.HasPrefix(name, t.name) })
	if err == nil {
		err = t.copyUpstreams(ctx, volumes)
	}
	if err != nil {
		return nil, err
	}
	t.usePoolsOf(volumes)
	return e.ApplyGroup(ctx, t.requests)
}

func (t *trial) passage(results []rollout.Result) Passage {
	var startups, doubts []string
	for n, result := range results {
		instances := result.App.Instances()
		if len(instances) == 0 {
			continue
		}

		name, config := t.Wants[n].App.Name, instances[0].Config
		startups = append(startups, fmt.Sprintf("%s after %s s", name, cmp.Or(config[app.KeyStartup], "0")))
		for _, text := range verdict.Texts(result.Visits.Doubts) {
			doubts = append(doubts, name+": "+text)
		}
		for _, text := range verdict.Texts(result.Visits.Unjudged) {
			startups[len(startups)-1] += " (" + text + ")"
		}
	}
	return Passage{Startups: strings.Join(startups, ", "), Doubts: strings.Join(doubts, "; ")}
}
