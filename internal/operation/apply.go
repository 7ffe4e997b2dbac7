// Package operation runs a whole apply or destroy of a stack, an App or an instance. It holds the locks from start to finish and runs the phases of the
// work in order, such as restoring a backup, rolling out new instances and cleaning up. No phase takes a lock itself, and no phase calls another phase.
//
// An App is one image with its replicas, and a stack is a Compose file in which each service is an App. The Apps that are applied together are called a
// group, and the name of the stack or single App is the group's owner.
package operation

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/sandbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/firewall"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// applyPhases lists the phases of an apply in order. Each phase does nothing if the goal doesn't need it.
var applyPhases = []phase{
	// Before the rollout, while the old version still serves. A move takes a stack's volumes to another node of the cluster.
	{run: restoreRules},                               // firewall rules that were flushed on the server
	{run: abandonInstances, scope: clusterStacks},     // keeps the instances on offline and evacuated nodes from serving again
	{run: retireAbandoned, scope: clusterStacks},      // deletes abandoned instances once their node is back
	{run: pauseJobs},                                  // waits for running jobs and one-off commands
	{run: sweepTemporaries},                           // deletes the temporary objects of a killed apply
	{run: giveUpMove, scope: clusterStacks},           // ends an interrupted move whose old node is lost
	{run: useKeptImages},                              // the images that an earlier destroy has kept
	{run: provideSharedStorage, scope: clusterStacks}, // checks and creates the folders in shared_storage
	{run: restoreBackup},                              // into new volumes, or as a restore point
	{run: recordInterruptedBuilds, scope: stacks},     // the image builds that an interrupted creation ran on the data
	{run: chooseBuildForData},                         // chooses the image build that starts on existing data
	{run: haltServices, scope: stacks},                // the services with running = false
	{run: connectNetwork, scope: stacks},
	{run: connectToUsedStacks},
	{run: importData, scope: stacks},          // into new volumes
	{run: moveReplicas, scope: clusterStacks}, // moves replicas without data to other nodes, without downtime

	{run: rollOut}, // also runs the three lists of phases below

	// After the rollout, when the new version serves or the old one has been restored.
	{run: restoreIsolation, scope: stacks, afterFailure: true}, // in case the firewall was flushed during the apply
	{run: endMove, scope: clusterStacks, afterFailure: true},
	{run: finishStack, scope: stacks, afterFailure: true},
	{run: markSharedFolders, scope: clusterStacks, afterFailure: true},
	{run: recordBuilds, afterFailure: true},
	{run: recordOutcome, afterFailure: true},
	{run: haltAgain, scope: stacks, afterFailure: true},
	{run: reclaimAbandoned, scope: clusterStacks, afterFailure: true},
	{run: resumeJobs, scope: stacks, afterFailure: true},
	{run: releaseImages},
	{run: clearHaltedBackup},
	{run: finishRestore},
	{run: releaseLog},
	{run: drill}, // a test restore of the latest backup; comes last, so that a problem with backups doesn't prolong the downtime
}

// These phases run inside the rollout, through rollout.Hooks. If a phase fails during the downtime, the rollout is rolled back.
var (
	// whenPrepared runs after the rollout has repaired any interrupted update, made its plan and fetched the images. The old version still serves.
	whenPrepared = []phase{
		{run: endEarlierMove, scope: clusterStacks},
		{run: uploadLog},
		{run: rehearse},                        // starts the new version on a copy of the data
		{run: beginMove, scope: clusterStacks}, // copies the volumes to the new node
	}
	// whenStopped runs after the old instances have stopped.
	whenStopped = []phase{{run: importWhileStopped, scope: stacks}}
	// whenSaved runs after the rollout has taken the restore point, the snapshots to which a rollback returns.
	whenSaved = []phase{{run: completeMove, scope: clusterStacks}, {run: upgradeDatabases, scope: stacks}}
)

// phase is one step of an apply.
type phase struct {
	run          func(context.Context, *operation) error
	scope        workloadScope // the workloads to which the phase applies
	afterFailure bool          // the phase runs even if an earlier phase has failed
}

// workloadScope is a class of workloads. Each value is a subset of the previous one, so scopes can be compared with < and >.
type workloadScope int

const (
	allWorkloads workloadScope = iota
	stacks
	clusterStacks // the stacks on an Incus cluster, as opposed to a standalone server
)

// Goal describes the work of an apply.
type Goal struct {
	// Either Stack or App is set.
	Stack *stack.Work
	App   *plan.Request

	Backup             recovery.Intent
	HasLeftoverSandbox bool // the last refresh found a sandbox that an earlier apply left behind
}

// requests returns the request for each service of a stack, or the single request of an App.
func (goal Goal) requests() []plan.Request {
	if goal.Stack != nil {
		return goal.Stack.Deployment.Services
	}
	return []plan.Request{*goal.App}
}

func (goal Goal) owner() string { return rollout.OwnerOf(goal.requests()) }

// kind returns the narrowest scope that includes the workload.
func (goal Goal) kind() workloadScope {
	switch {
	case goal.Stack == nil:
		return allWorkloads
	case goal.Stack.Move == nil: // a standalone server has no other node to move to
		return stacks
	}
	return clusterStacks
}

// mayHaveTemporaries reports whether this apply or an earlier one may create temporary objects, such as sandboxes and helper containers.
func (goal Goal) mayHaveTemporaries() bool {
	if goal.Stack != nil || goal.HasLeftoverSandbox {
		return true
	}

	hasBackup := goal.Backup.To != "" || goal.Backup.PriorPolicy.To != ""
	return hasBackup || goal.App.Rollout.Rehearse || goal.mayDuplicateVolumeNames()
}

// mayDuplicateVolumeNames reports whether several nodes may each have a volume with the same name. That happens while a stack moves between nodes, and
// if an App has a shared volume in a local pool, where each node gets its own volume.
func (goal Goal) mayDuplicateVolumeNames() bool {
	if goal.Stack != nil {
		return goal.kind() == clusterStacks
	}

	existsOnEachNode := func(v renderer.Volume) bool { return v.Shared && (v.Local || goal.App.Replicas.PerNode) }
	return slices.ContainsFunc(goal.App.App.Volumes, existsOnEachNode)
}

// newSandbox returns an isolated environment in which the given Apps of the group can be started on a copy of their data.
func (goal Goal) newSandbox(e *rollout.Engine, wants []plan.Request) sandbox.Sandbox {
	s := sandbox.Sandbox{Engine: e, Wants: wants}
	if goal.Stack != nil {
		s.Layout = goal.Stack.Deployment.Layout
	}
	return s
}

func (goal Goal) newRecoveryJob(e *rollout.Engine) *recovery.Job {
	return &recovery.Job{Sandbox: goal.newSandbox(e, goal.requests()), Intent: goal.Backup}
}

// Report is the outcome of an apply.
type Report struct {
	Work      *stack.Work      // for a stack: Goal.Stack, or the work that was recomputed after its data was restored
	Results   []rollout.Result // one for each App; empty if the rollout did not start
	Warnings  app.Warnings
	Committed bool  // the Apps are as requested, even if a later phase has failed
	Err       error // the first failure; it contains a *rollout.Failure
}

// MustSaveState reports whether the resource must be saved to state although its creation failed, because the failure has left instances behind.
func (r Report) MustSaveState() bool {
	return slices.ContainsFunc(r.Results, func(result rollout.Result) bool { return result.Remains(r.Err) })
}

// operation holds the state that the phases of one apply share.
type operation struct {
	Goal
	Report
	engine      *rollout.Engine // holds the locks
	recoveryJob *recovery.Job

	// Only for a stack.
	deployment   deploy.Stack  // Goal.Stack.Deployment with the addresses of the new instances
	links        *deploy.Links // the helper containers that connect the stack's nodes and answer its DNS queries; nil before connectNetwork
	volumeCopies *move.Copies  // nil unless beginMove has copied volumes

	mayHavePausedJobs bool

	// Only for a stack with shared storage.
	checkedSharedVolumes []deploy.SharedVolume // set by provideSharedStorage
	markedSharedFolders  []plan.SharedFolder   // set by markSharedFolders

	// Set by the hooks of the rollout.
	toRehearse []plan.Request // the Apps to start on a copy of the data first; nil if there is no rehearsal
	rolloutID  string
}

// Apply creates or updates a stack, an App or an instance.
func Apply(ctx context.Context, e *rollout.Engine, goal Goal) Report {
	e, ctx, release, err := goal.lock(ctx, e)
	if err != nil {
		return Report{Work: goal.Stack, Err: err}
	}
	defer release()

	if goal.mayDuplicateVolumeNames() { // a volume whose name is ambiguous has to be written through a temporary container that mounts it
		e = move.WithVolumeHelper(e, goal.requests())
	}
	o := &operation{Goal: goal, engine: e, recoveryJob: goal.newRecoveryJob(e)}
	o.Err = o.runPhases(ctx, applyPhases)

	o.Work = o.Stack // restoreBackup may have replaced it
	return o.Report
}

// runPhases runs the phases that apply to the workload, and returns the error of the apply. After a failure, it runs only the phases with afterFailure.
// Those phases never return an error, so the first failure is preserved.
func (o *operation) runPhases(ctx context.Context, phases []phase) error {
	for _, p := range phases {
		if p.scope > o.kind() {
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

// restoreRules restores the workload's firewall rules if the server has lost them. A failure is only a warning.
func restoreRules(ctx context.Context, o *operation) error {
	o.Warnings.Add(firewall.On(o.engine).RestoreRules(ctx, o.owner())...)
	return nil
}

// restoreIsolation is like restoreRules, but restores only the rules that isolate the stack's bridges.
func restoreIsolation(ctx context.Context, o *operation) error {
	o.Warnings.Add(firewall.On(o.engine).RestoreIsolation(ctx, o.owner())...)
	return nil
}

// lock takes the single lock of a stack, or the locks of an App. It returns the engine and the context to use under the locks, and a function that
// releases them.
//
// An App always takes the locks of its group. The owner's lock covers temporary objects, and an App takes it only if it may have any. A stack and an App
// can have the same name and thus the same owner lock, and the App should not wait for that stack needlessly.
func (goal Goal) lock(ctx context.Context, e *rollout.Engine) (*rollout.Engine, context.Context, func(), error) {
	apps := goal.requests()
	if goal.Stack != nil {
		var services []string
		for _, want := range apps {
			services = append(services, want.App.Name)
		}
		return e.LockStack(ctx, goal.owner(), services)
	}
	if !goal.mayHaveTemporaries() {
		return e.LockGroup(ctx, apps)
	}

	e, ctx, releaseOwner, err := e.LockOwner(ctx, goal.owner())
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

// failureBeforeChange wraps the error of a step that failed before it changed anything. action completes the sentence "Could not ...". It returns nil if
// cause is nil.
func failureBeforeChange(owner, action string, cause error) error {
	if cause == nil {
		return nil
	}
	return &rollout.Failure{Kind: cause, App: owner, Doing: action, Cause: cause, Now: []string{"Nothing was changed."}}
}
