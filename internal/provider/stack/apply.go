package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// This file connects stacks to workload.Lifecycle, which implements Create, Read, Update and Delete for all kinds of workloads. Lifecycle calls Open
// once per Terraform request. In an apply, it then calls Goal to learn what to do, does it, and calls Record for the new state.

// stackWorkload implements workload.Workload. It holds the data of one stack for the duration of one Terraform request.
type stackWorkload struct {
	*Resource
	next    *model // the planned state; nil in a refresh or a destroy
	state   *model // the prior state; nil in a creation
	private workload.Private
	memory  stack.PrivateState // the stack as it was last read from the server, decoded from private
	change  stack.Change       // set by Goal
}

// Open implements workload.Opener.
func (r *Resource) Open(ctx context.Context, stored workload.Stored) (workload.Workload, diag.Diagnostics) {
	o := &stackWorkload{Resource: r, private: stored.Private}
	var diags diag.Diagnostics
	o.memory, diags = loadMemory(ctx, stored.Private)

	if stored.Plan != nil {
		o.next = &model{}
		diags.Append(stored.Plan.Get(ctx, o.next)...)
	}
	if stored.State != nil {
		o.state = &model{}
		diags.Append(stored.State.Get(ctx, o.state)...)
	}

	r.hideSecrets(ctx, o.state, nil) // masks secrets in diagnostics; Goal repeats this once the Compose files are loaded
	return o, diags
}

// Header implements workload.Workload.
func (o *stackWorkload) Header() workload.Header {
	m := cmp.Or(o.next, o.state)
	limits := m.timeouts()
	limits.MayCopyData = limits.MayCopyData || o.mayMoveVolumes()
	return workload.Header{ID: cmp.Or(o.state, o.next).ID, Name: m.Name, Limits: limits}
}

// mayMoveVolumes reports whether the apply may copy the volumes to another node. If the argument `node` is not set, that depends on the Compose
// files, so a move is assumed to be possible.
func (o *stackWorkload) mayMoveVolumes() bool {
	if o.next == nil || o.memory.Cluster == nil {
		return false
	}
	nodeWithVolumes := o.memory.Cluster.DataNode
	return nodeWithVolumes != "" && nodeWithVolumes != o.next.Node.ValueString()
}

// Goal implements workload.Workload. It reads the Compose files again, computes the change, and checks the change against the server. It fails if the
// files have changed since the plan.
func (o *stackWorkload) Goal(ctx context.Context, written tfsdk.Config) (goal operation.Goal, diags diag.Diagnostics) {
	var config model
	diags = written.Get(ctx, &config)
	arguments, more := readArguments(ctx, &config, o.Connection.Project)
	if diags.Append(more...); diags.HasError() {
		return goal, diags
	}

	arguments.Serialized = argument.Pack(written) // stored on the instances, for a later import
	draft, more := loadDraft(ctx, arguments, o.memory)
	o.hideSecrets(ctx, o.state, draft)
	if diags.Append(more...); diags.HasError() {
		return goal, diags
	}
	o.memory, more = o.withCluster(ctx, &config, draft, o.memory)
	if diags.Append(more...); diags.HasError() {
		return goal, diags
	}

	name := draft.Input.Name
	// isEdited only matters if an unavailable node blocks the change: an unedited stack then gets an empty plan. An empty plan has no apply, so true is
	// always right here.
	const isEdited = true
	change := o.computeChange(draft, o.state, o.memory, isEdited)
	if !o.next.Digest.IsUnknown() && o.next.Digest.ValueString() != change.Project.Digest {
		diags.AddError("Plan is stale", fmt.Sprintf("Stack %q: its files have changed since the plan was created. Nothing was changed. "+
			"Run `terraform plan` again.", name))
		return goal, diags
	}

	work, err := change.Inspect(ctx, o.Connection.Engine, o.Connection.Client)
	if err != nil {
		return goal, append(diags, o.diagnoseCheckError(ctx, name, err))
	}
	if imageErrors := work.ImageErrors; len(imageErrors) > 0 {
		diags.AddError("Image not available",
			fmt.Sprintf("Stack %q: %s\n\nNothing was changed.\n\n%s", name, outcome.Cause(errors.Join(imageErrors...)), unreadableImageAdvice(imageErrors...)))
	}

	o.change = change
	if o.next.Drill.IsUnknown() { // the plan could not decide whether to run a drill, which is a trial restore of the latest backup
		postponeDrill := change.OutdatesBackup() || change.Repairs() // the backup may no longer match the stack, or a service is down
		o.next.PlanDrill(o.state.protection(), postponeDrill)
	}
	return o.next.goal(work, o.state), diags
}

// goal returns the operation that takes the stack from state to m. state is nil for a new stack.
func (m *model) goal(work *stack.Work, state *model) operation.Goal {
	goal := m.BackupGoal(state.protection())
	goal.Stack = work
	goal.Backup.Backup = work.Backup() // the settings in the argument "backup", extended by the stack's folder in shared storage
	goal.Backup.HasLostDataNode = work.LostData
	return goal
}

// Record implements workload.Workload. It reads the stack from the server after an apply, and returns the model to save in the state. It returns nil
// if a creation has failed and left nothing to track.
func (o *stackWorkload) Record(ctx context.Context, report operation.Report) (saved any, diags diag.Diagnostics) {
	o.memory.RecordApply(ctx, o.change, report.Committed, report.Err)
	o.change.NameService(report.Err) // adds the name of the failed service to the error
	if o.state == nil {
		addHealthCheckAdvice(report.Err)
	}

	// The result has to be recorded even if the apply was cancelled.
	ctx, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()
	observed := *o.next // the arguments that are in force now; o.observe adds what is on the server
	if !report.Committed && o.state != nil {
		observed = *o.state
	}
	for _, readError := range o.observe(ctx, o.Connection.Engine, &observed) {
		diags.AddWarning("State may be out of date", readError.Detail())
	}

	switch {
	case report.Committed: // the new configuration is in force, even if a later step has failed
		o.next.resolveUnknowns(o.change, report.Work, o.state, observed)
		o.next.RecordDrill(report)
	case o.state != nil: // a failed update keeps the previous arguments
		o.next = &observed
	case !report.MustSaveState() || o.memory.Services.Empty(): // a failed creation that has left nothing behind
		return nil, diags
	default: // a failed creation that has left instances behind
		o.next.Services = observed.Services // the services that exist, instead of the planned ones
		o.next.Digest = types.StringNull()  // the digest of the Compose files, which are not in force
		o.next.resolveUnknowns(o.change, report.Work, nil, observed)
	}
	return o.next, append(diags, saveMemory(ctx, o.private, o.memory)...)
}

// addHealthCheckAdvice adds a hint to the error of a failed creation that the health check may not suit the service. It does so only if the health
// check failed and no more specific cause is known.
func addHealthCheckAdvice(err error) {
	hasCause := errors.Is(err, health.ErrExited) || errors.Is(err, health.ErrNoAddress) || errors.Is(err, health.ErrNoAnswer)
	var f *rollout.Failure
	failedHealthGate := errors.As(err, &f) && errors.Is(err, rollout.ErrGate)
	if failedHealthGate && f.Instruction() == "" && !hasCause {
		f.Advice = "Fix the cause and apply again. If the check doesn't suit the service, set its health in overrides."
	}
}

// Removal implements workload.Workload. It describes what a destroy has to delete. It uses only the state and the server, so a destroy works without
// the Compose files.
func (o *stackWorkload) Removal(ctx context.Context) (operation.Removal, diag.Diagnostics) {
	removal := o.state.Removal(o.state.Name.ValueString(), o.state.Rollout)
	removal.Network = new(o.state.network(o.Connection.Project))
	all, err := stack.Observe(ctx, o.Connection.Engine, removal.Owner, o.memory.Services)
	if err != nil {
		return removal, diag.Diagnostics{o.Connection.Diagnose(ctx, fmt.Sprintf("read stack %q", removal.Owner), err)}
	}

	w := all.Workload(removal.Owner)
	removal.Apps = w.Apps
	removal.ImageOf = w.ImageOf
	removal.SharesNetwork = w.SharesNetwork
	removal.Images = map[string]string{}
	removal.DockerVolumes = map[string]string{} // the Incus names of the named volumes, by their Docker names
	for _, s := range all.Sorted() {
		maps.Copy(removal.DockerVolumes, s.NamedVolumes)
		removal.Images[s.Observed.Name] = s.Image // by the name of the App that runs the service
	}
	return removal, nil
}
