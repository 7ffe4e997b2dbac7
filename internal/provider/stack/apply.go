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

// opened is a stack in one call of Terraform.
type opened struct {
	*Resource
	next, state *model // either may be nil; see workload.Stored
	private     workload.Private
	known       stack.Memory
	change      stack.Change // set by Change
}

// Open implements workload.Opener.
func (r *Resource) Open(ctx context.Context, stored workload.Stored) (workload.Workload, diag.Diagnostics) {
	o := &opened{Resource: r, private: stored.Private}
	var diags diag.Diagnostics
	o.known, diags = recall(ctx, stored.Private)
	if stored.Plan != nil {
		o.next = &model{}
		diags.Append(stored.Plan.Get(ctx, o.next)...)
	}
	if stored.State != nil {
		o.state = &model{}
		diags.Append(stored.State.Get(ctx, o.state)...)
	}
	r.hideSecrets(ctx, o.state, nil)
	return o, diags
}

// Header implements workload.Workload.
func (o *opened) Header() workload.Header {
	m := cmp.Or(o.next, o.state)
	limits := m.limits()
	limits.Copies = limits.Copies || o.mayMove()
	return workload.Header{ID: cmp.Or(o.state, o.next).ID, Name: m.Name, Limits: limits}
}

// mayMove reports whether an apply may copy the volumes to another node. Without the argument node, the files decide that.
func (o *opened) mayMove() bool {
	return o.next != nil && o.known.Cluster != nil && o.known.Cluster.Data != "" && o.known.Cluster.Data != o.next.Node.ValueString()
}

// Goal implements workload.Workload. It reads the files again, and the server.
func (o *opened) Goal(ctx context.Context, written tfsdk.Config) (goal operation.Goal, diags diag.Diagnostics) {
	var config model
	diags = written.Get(ctx, &config)
	arguments, more := readArguments(ctx, &config, o.Connection.Project)
	if diags.Append(more...); diags.HasError() {
		return goal, diags
	}

	arguments.Packed = argument.Pack(written)
	d, more := load(ctx, arguments, o.known)
	o.hideSecrets(ctx, o.state, d)
	if diags.Append(more...); diags.HasError() {
		return goal, diags
	}
	o.known, more = o.withCluster(ctx, &config, d, o.known)
	if diags.Append(more...); diags.HasError() {
		return goal, diags
	}

	name := d.Input.Name
	c := o.planOf(d, o.state, o.known, true) // without an edit, no plan that waits for a node is applied
	if !o.next.Digest.IsUnknown() && o.next.Digest.ValueString() != c.Project.Digest {
		diags.AddError("Plan is stale", fmt.Sprintf("Stack %q: its files have changed since the plan was created. Nothing was changed. "+
			"Run `terraform plan` again.", name))
		return goal, diags
	}

	w, err := c.Inspect(ctx, o.Connection.Engine, o.Connection.Client)
	if err != nil {
		return goal, append(diags, o.refusal(ctx, name, err))
	}
	if len(w.Unread) > 0 {
		diags.AddError("Image not available",
			fmt.Sprintf("Stack %q: %s\n\nNothing was changed.\n\n%s", name, outcome.Cause(errors.Join(w.Unread...)), unreadAdvice(w.Unread...)))
	}

	o.change = c
	if o.next.Drill.IsUnknown() {
		o.next.Plan(o.state.protection(), c.OutdatesBackup() || c.Repairs())
	}
	return o.next.request(w, o.state), diags
}

// request returns the operation that leads from a state, which may be nil, to m.
func (m *model) request(w *stack.Work, state *model) operation.Goal {
	q := m.Request(state.protection())
	q.Stack = w
	q.Backup.Backup = w.Backup()
	q.Backup.LostData = w.LostData
	return q
}

// Record implements workload.Workload.
func (o *opened) Record(ctx context.Context, report operation.Report) (saved any, diags diag.Diagnostics) {
	o.known.RecordApply(ctx, o.change, report.Committed, report.Err)
	o.change.NameService(report.Err)
	if o.state == nil {
		adviseOnCheck(report.Err)
	}

	ctx, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()
	now := *o.next
	if !report.Committed && o.state != nil {
		now = *o.state
	}
	for _, unread := range o.observe(ctx, o.Connection.Engine, &now) {
		diags.AddWarning("State may be out of date", unread.Detail())
	}

	switch {
	case report.Committed:
		o.next.complete(o.change, report.Work, o.state, now)
		o.next.RecordDrill(report)
	case o.state != nil:
		o.next = &now
	case !report.Remains() || o.known.Services.Empty():
		return nil, diags
	default: // a failed creation that has left instances
		o.next.Services = now.Services // instead of those that were promised
		o.next.Digest = types.StringNull()
		o.next.complete(o.change, report.Work, nil, now)
	}
	return o.next, append(diags, remember(ctx, o.private, o.known)...)
}

// adviseOnCheck adds to the failure of a creation that the health check may be the wrong one.
func adviseOnCheck(err error) {
	hasCause := errors.Is(err, health.ErrExited) || errors.Is(err, health.ErrNoAddress)
	if f := (*rollout.Failure)(nil); errors.As(err, &f) && errors.Is(err, rollout.ErrGate) && f.Instruction() == "" && !hasCause {
		f.Advice = "Fix the cause and apply again. If the check doesn't suit the service, set its health in overrides."
	}
}

// Removal implements workload.Workload. It reads no files.
func (o *opened) Removal(ctx context.Context) (operation.Removal, diag.Diagnostics) {
	q := o.state.Removal(o.state.Name.ValueString(), o.state.Rollout)
	q.Network = new(o.state.network(o.Connection.Project))
	all, err := stack.Observe(ctx, o.Connection.Engine, q.Owner, o.known.Services)
	if err != nil {
		return q, diag.Diagnostics{o.Connection.Diagnose(ctx, fmt.Sprintf("read stack %q", q.Owner), err)}
	}
	w := all.Workload(q.Owner)
	q.Apps = w.Apps
	q.ImageOf = w.ImageOf
	q.SharesNetwork = w.SharesNetwork
	q.Images = map[string]string{}
	q.Named = map[string]string{}
	for _, s := range all.Sorted() {
		maps.Copy(q.Named, s.Named)
		q.Images[s.Seen.Name] = s.Image
	}
	return q, nil
}
