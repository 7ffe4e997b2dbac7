// Package operation owns an apply and a destroy of a stack, an App or an instance. It has the locks from the start to the end, and takes the
// phases in their order. No phase takes a lock of its own, and none calls another.
package operation

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/sandbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// applyPhases are the phases of an apply. Each one does nothing if the request doesn't need it.
var applyPhases = []phase{
	// The application runs.
	{run: restoreRules},                     // of the server's firewall, after a flush
	{run: abandonCopies, of: clusterStacks}, // on offline and evacuated nodes
	{run: retireCopies, of: clusterStacks},  // deletes an abandoned copy whose node answers
	{run: sweep},                            // ends what a killed apply has left temporary
	{run: giveUpMove, of: clusterStacks},    // if the old node is lost
	{run: useKeptImages},                    // those that a destroy has left
	{run: provideShared, of: clusterStacks}, // the folders in shared_storage
	{run: restoreBackup},                    // into new volumes, or as a restore point
	{run: noteTried, of: stacks},            // by an interrupted creation
	{run: inheritData},                      // chooses the build that starts on existing data
	{run: haltServices, of: stacks},         // those with running = false
	{run: connectNetwork, of: stacks},
	{run: reachStacks},
	{run: importData, of: stacks},          // into new volumes
	{run: moveReplicas, of: clusterStacks}, // those without data, while all serve

	{run: rollOut}, // with the three lists below

	// It runs again, in the new version or the old one.
	{run: restoreIsolation, of: stacks, afterFailure: true}, // after a flush during the apply
	{run: endMove, of: clusterStacks, afterFailure: true},
	{run: finishStack, of: stacks, afterFailure: true},
	{run: markShared, of: clusterStacks, afterFailure: true},
	{run: noteBuilds, afterFailure: true},
	{run: noteOutcome, afterFailure: true},
	{run: haltAgain, of: stacks, afterFailure: true},
	{run: reclaimCopies, of: clusterStacks, afterFailure: true},
	{run: releaseImages},
	{run: endHaltedBackup},
	{run: finishRestore},
	{run: drill}, // last, so that trouble with backups keeps nothing down
}

// The phases within the rollout; see rollout.Hooks. A failure of those in the downtime rolls it back.
var (
	// The rollout has repaired an interrupted update, has planned, and has the images. The application still runs.
	whenPrepared = []phase{
		{run: endEarlierMove, of: clusterStacks},
		{run: rehearse},                     // starts the new version on a copy of the data
		{run: beginMove, of: clusterStacks}, // copies the volumes to the new node
	}
	whenStopped = []phase{{run: importWhileStopped, of: stacks}}
	// The rollout has taken the restore point.
	whenSaved = []phase{{run: completeMove, of: clusterStacks}, {run: upgradeDatabases, of: stacks}}
)

type phase struct {
	run          func(context.Context, *operation) error
	of           workloads
	afterFailure bool // it also runs if an earlier phase has failed
}

// workloads says who has a phase. Each value is a part of the one before.
type workloads int

const (
	allWorkloads workloads = iota
	stacks
	clusterStacks
)

// Goal describes the work of an apply.
type Goal struct {
	// Either Stack or App is set.
	Stack *stack.Work
	App   *plan.Request

	Backup      recovery.Intent
	SandboxLeft bool // the last refresh has found one
}

// apps returns the requests of the group. An App is a group of one.
func (q Goal) apps() []plan.Request {
	if q.Stack != nil {
		return q.Stack.Deployment.Services
	}
	return []plan.Request{*q.App}
}

func (q Goal) owner() string { return rollout.OwnerOf(q.apps()) }

func (q Goal) kind() workloads {
	switch {
	case q.Stack == nil:
		return allWorkloads
	case q.Stack.Move == nil:
		return stacks
	}
	return clusterStacks
}

// hasTemporaries reports whether this apply, or an earlier one, may make anything temporary.
func (q Goal) hasTemporaries() bool {
	if q.Stack != nil || q.SandboxLeft {
		return true
	}

	hasBackup := q.Backup.To != "" || q.Backup.Before.To != ""
	return hasBackup || q.App.Rollout.Rehearse || q.repeatsVolumes()
}

// repeatsVolumes reports whether several nodes may have a volume of one name. In a local pool, each node of an App has its own shared volume.
func (q Goal) repeatsVolumes() bool {
	if q.Stack != nil {
		return q.kind() == clusterStacks
	}

	repeats := func(v renderer.Volume) bool { return v.Shared && (v.Local || q.App.Replicas.PerNode) }
	return slices.ContainsFunc(q.App.App.Volumes, repeats)
}

// sandbox returns the sandbox for some requests of the group.
func (q Goal) sandbox(e *rollout.Engine, wants []plan.Request) sandbox.Sandbox {
	s := sandbox.Sandbox{Engine: e, Wants: wants}
	if q.Stack != nil {
		s.Layout = q.Stack.Deployment.Layout
	}
	return s
}

func (q Goal) backupJob(e *rollout.Engine) *recovery.Job {
	return &recovery.Job{Sandbox: q.sandbox(e, q.apps()), Intent: q.Backup}
}

// Report is the outcome of an apply.
type Report struct {
	Work      *stack.Work      // of a stack: that of the request, or the one for its restored data
	Results   []rollout.Result // one for each App; none if the rollout has not begun
	Warnings  app.Warnings
	Committed bool  // the Apps are as requested, even if a later phase has failed
	Err       error // the first failure; it contains a *rollout.Failure
}

// Remains reports whether a creation that has failed must be saved to state; see rollout.Result.Remains.
func (r Report) Remains() bool {
	return slices.ContainsFunc(r.Results, func(result rollout.Result) bool { return result.Remains(r.Err) })
}

// operation is an apply under way.
type operation struct {
	Goal
	Report
	engine *rollout.Engine // it has the locks
	backup *recovery.Job

	// Of a stack.
	deployment deploy.Stack  // that of the work, with its addresses
	links      *deploy.Links // nil before connectNetwork
	copies     *move.Copies  // nil unless beginMove has copied volumes

	// Of a stack with shared storage.
	shared []deploy.SharedVolume // from provideShared
	marked []plan.SharedFolder   // from markShared

	// From the rollout.
	rehearsal []plan.Request
	rolloutID string
}

// Apply changes a stack, an App or an instance.
func Apply(ctx context.Context, e *rollout.Engine, q Goal) Report {
	e, ctx, release, err := q.lock(ctx, e)
	if err != nil {
		return Report{Work: q.Stack, Err: err}
	}
	defer release()

	if q.repeatsVolumes() {
		e = move.WithVolumeHelper(e, q.apps())
	}
	o := &operation{Goal: q, engine: e, backup: q.backupJob(e)}
	o.Err = o.take(ctx, applyPhases)

	o.Work = o.Stack
	return o.Report
}

// take runs phases, and returns the failure of the apply. A phase that runs after a failure has none of its own.
func (o *operation) take(ctx context.Context, phases []phase) error {
	for _, p := range phases {
		if p.of > o.kind() {
			continue
		}
		if o.Err != nil && !p.afterFailure {
			continue
		}

		if err := p.run(ctx, o); err != nil {
			o.Err = err
		}
	}
	return o.Err
}

func restoreRules(ctx context.Context, o *operation) error {
	o.Warnings.Add(o.engine.RestoreRules(ctx, o.owner())...)
	return nil
}

func restoreIsolation(ctx context.Context, o *operation) error {
	o.Warnings.Add(o.engine.RestoreIsolation(ctx, o.owner())...)
	return nil
}

// lock takes the one lock of a stack, or those of an App. A stack and an App may have the same name, and an App without anything temporary
// must not wait for that stack.
func (q Goal) lock(ctx context.Context, e *rollout.Engine) (*rollout.Engine, context.Context, func(), error) {
	apps := q.apps()
	if q.Stack != nil {
		var services []string
		for _, want := range apps {
			services = append(services, want.App.Name)
		}
		return e.LockStack(ctx, q.owner(), services)
	}
	if !q.hasTemporaries() {
		return e.LockGroup(ctx, apps)
	}

	e, ctx, releaseOwner, err := e.LockOwner(ctx, q.owner())
	if err != nil {
		return nil, ctx, nil, err
	}
	e, ctx, releaseApps, err := e.LockGroup(ctx, apps)
	if err != nil {
		releaseOwner()
		return nil, ctx, nil, err
	}
	return e, ctx, func() {
		releaseApps()
		releaseOwner()
	}, nil
}

// unchanged returns the error of a phase that has failed before it changed anything; nil if cause is nil.
func unchanged(owner, doing string, cause error) error {
	if cause == nil {
		return nil
	}
	return &rollout.Failure{Kind: cause, App: owner, Doing: doing, Cause: cause, Now: []string{"Nothing was changed."}}
}
