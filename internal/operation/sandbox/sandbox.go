// Package sandbox starts an isolated copy of a group of Apps (a stack, or a single App), to test whether it becomes healthy. The copy runs under other
// names, on copies of the data, and on a network from which nothing can get out. The originals are called live.
//
// A sandbox serves two purposes: a rehearsal tests a new version before an update, and a drill (see package recovery) tests a backup. Package temporary
// defines the names of a sandbox's objects, and deletes them.
package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Sandbox describes the isolated copy of a group of Apps.
type Sandbox struct {
	Engine *rollout.Engine
	Wants  []plan.Request // the requests for the live Apps
	Layout network.Layout // provides the DNS names by which the Apps find each other; empty for a single App
	// ReplaceHostPath returns a device to mount instead of one that mounts a path of the server. If ReplaceHostPath is nil or returns nil, the sandbox mounts
	// the real path read-only.
	ReplaceHostPath func(device map[string]string) map[string]string
	// BackedUpShares names the network shares that ReplaceHostPath may replace too.
	BackedUpShares []string
	// Convert changes the copied volumes as the update would, for example by upgrading a database. owner is the sandbox's name, under which
	// the copies are found. Convert may be nil.
	Convert func(ctx context.Context, owner string) error
	// Verify examines a running instance of the sandbox once all are healthy. liveName is the App of which it is a copy. Verify may be nil.
	Verify func(ctx context.Context, liveName string, raw incus.Instance) error
}

// Fill creates the volumes of a sandbox. names maps the live name of the stack and of each App to its name in the sandbox.
type Fill func(ctx context.Context, live restore.Live, names map[string]string) error

// ErrUnhealthy means that the sandbox itself worked, but the software in it did not become healthy.
var ErrUnhealthy = errors.New("unhealthy in the sandbox")

// RunResult is the result of a sandbox run in which all Apps became healthy.
type RunResult struct {
	Startups string // how long each App took to start, as text for the user
	Doubts   string // how the Apps' web pages differ from those of the live instances; empty if they don't
}

// Run creates the sandbox, waits until all Apps have passed their health gates, and deletes the sandbox. The caller must hold the lock of the stack or
// App, and must have deleted the leftovers of earlier applies with temporary.Sweeper.
func (s Sandbox) Run(ctx context.Context, fill Fill) (_ RunResult, failure *rollout.Failure) {
	owner := rollout.OwnerOf(s.Wants)
	t, err := s.prepareTrial(ctx) // a trial is the state of one run: the sandbox's names, network and requests
	if err == nil {
		err = inventory.Errors(t.problems(ctx))
	}
	if err != nil {
		return RunResult{}, &rollout.Failure{Kind: err, App: owner, Cause: err}
	}

	results, err := t.start(ctx, fill)
	if err == nil && s.Verify != nil {
		err = t.verify(ctx)
	}
	s.Engine.Instances().Log(ctx, "delete the sandbox "+t.name, app.StepLogFields())
	cleanupErr := s.Engine.Sweeper(nil).Sweep(ctx, owner)
	if err = cmp.Or(err, cleanupErr); err == nil {
		return t.summarize(results), nil
	}

	// Kind is the error that callers match with errors.Is, and Cause is the one that the user reads.
	failure = &rollout.Failure{Kind: err, App: owner, Cause: retry.ExplainCancel(err)}
	if f, isFailure := errors.AsType[*rollout.Failure](err); isFailure { // keep the details of the failed rollout in the sandbox
		failure.Instance = f.Instance
		failure.Checks = f.Checks
		failure.Output = f.Output
		failure.Cause = fmt.Errorf("could not %s: %w", f.Doing, f.Cause)
		failure.Kind = failure.Cause
	}

	if ctx.Err() == nil && isHealthFailure(err) {
		failure.Kind = ErrUnhealthy
		missing := append([]string{"the internet, your network, other stacks and Apps"}, t.missingFeatures...)
		failure.Advice = "The sandbox lacks " + strings.Join(missing, ", ") + "."
		// If memory is short, the failure doesn't show that the software is broken. Keep only the message, so that the error no longer matches a failed
		// health gate.
		if t.mayLackMemory {
			failure.Cause = errors.New(failure.Cause.Error())
			failure.Kind, failure.Advice = failure.Cause, "The server may lack the memory for a second copy. Free some, and apply again."
		}
	}

	if cleanupErr != nil {
		failure.Now = []string{fmt.Sprintf("The sandbox %s could not be deleted: %s. The next apply or destroy deletes it.", t.name, cleanupErr)}
	}
	return RunResult{}, failure
}

func isHealthFailure(err error) bool {
	return errors.Is(err, rollout.ErrGate) || errors.Is(err, rollout.ErrSettle) || errors.Is(err, health.ErrExited)
}

// start creates the sandbox's network, its volumes and the copies of the Apps that the group depends on (its upstreams), and then deploys the Apps.
func (t *trial) start(ctx context.Context, fill Fill) ([]rollout.Result, error) {
	e := *t.Engine
	e.Leases = nil // take no locks on the server; the caller holds the lock of the live group
	e.Instances().Log(ctx, "create the sandbox "+t.name, app.StepLogFields())

	layout, err := t.layout()
	if err == nil {
		const removeSurplusBridges = true
		err = retry.WhileTemporary(ctx, e.Clock, func() error { return t.network.Connect(ctx, e.Incus, e.LockNetworks, layout, removeSurplusBridges) })
	}
	if err == nil {
		err = fill(ctx, t.live, t.sandboxNames)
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
	return e.ApplyGroup(ctx, t.sandboxRequests)
}

// verify calls Verify for each running instance of the sandbox, including the copies of upstreams.
func (t *trial) verify(ctx context.Context) error {
	project, err := inventory.ReadProject(ctx, t.Engine.Incus, inventory.NoStates)
	for _, liveName := range slices.Sorted(maps.Keys(t.sandboxNames)) {
		for _, raw := range project.OfApp(t.sandboxNames[liveName]) {
			if err == nil && raw.Running() {
				err = t.Verify(ctx, liveName, raw)
			}
		}
	}
	return err
}

// summarize describes the results of a successful run for the user.
func (t *trial) summarize(results []rollout.Result) RunResult {
	var startups, doubts []string
	for n, result := range results {
		instances := result.App.Instances()
		if len(instances) == 0 {
			continue
		}

		name, config := t.Wants[n].App.Name, instances[0].Config
		startups = append(startups, fmt.Sprintf("%s after %s s", name, cmp.Or(config[app.KeyStartup], "0")))
		pageCheck := result.PageResults // the comparison of the App's web pages with those of the live instances
		for _, text := range verdict.Texts(pageCheck.Doubts) {
			doubts = append(doubts, name+": "+text)
		}
		for _, text := range verdict.Texts(pageCheck.Unjudged) { // failures that don't count, because a backend outside the sandbox may be the cause
			startups[len(startups)-1] += " (" + text + ")"
		}
	}
	return RunResult{Startups: strings.Join(startups, ", "), Doubts: strings.Join(doubts, "; ")}
}
