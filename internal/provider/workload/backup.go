package workload

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/sandbox"
)

// Protection has the attributes about backups and sandboxes, for all three resources.
type Protection struct {
	Backup  types.Object `tfsdk:"backup"`
	Drill   types.String `tfsdk:"backup_drill"`
	Sandbox types.String `tfsdk:"sandbox"`
}

func (p Protection) policy() recovery.Policy {
	return new(argument.Reader).Backup(context.Background(), p.Backup)
}

// Extend adds the time for a download, and for the pause of a backup.
func (p Protection) Extend(l TimeLimits, restorePoint types.String) TimeLimits {
	policy := p.policy()
	l.Copies, l.Pause = l.Copies || policy.Restores() || policy.DrillEvery > 0 || app.BackupID(restorePoint.ValueString()) != "", policy.MaxPause
	return l
}

// Plan plans the computed attributes. A drill waits if the apply outdates the latest backup.
func (p *Protection) Plan(prior Protection, outdates bool) {
	p.Sandbox = types.StringNull()
	var r argument.Reader
	switch policy := r.Backup(context.Background(), p.Backup); {
	case !r.Known("backup"):
		p.Drill = types.StringUnknown()
	case policy.DrillEvery == 0:
		p.Drill = types.StringNull()
	case prior.Drill.IsNull() || policy.To != prior.policy().To:
		p.Drill = types.StringValue(recovery.Waiting)
	case prior.Drill.ValueString() == recovery.Due && !outdates:
		p.Drill = types.StringValue(recovery.Passed)
	default:
		p.Drill = prior.Drill
	}
}

// Job returns the backup's part in the change from prior.
func (p Protection) Job(prior Protection, of sandbox.Sandbox) *recovery.Job {
	return &recovery.Job{
		Sandbox: of, Policy: p.policy(), Before: prior.policy(), FirstDrill: prior.Drill.IsNull() && !p.Drill.IsNull(),
		Drills: prior.Drill.ValueString() == recovery.Due && p.Drill.ValueString() == recovery.Passed,
	}
}

// RefreshProtection sets the computed attributes, and warns of failed backups.
func (r *Base) RefreshProtection(ctx context.Context, name string, p *Protection, rolloutArgument types.Object, project inventory.Project) diag.Diagnostics {
	var warnings []plan.Warning
	e, policy := r.Connection.Reader, p.policy()
	if policy.To != "" {
		agents, err := backup.AgentsIn(project, e.Points(), policy.To)
		if err != nil {
			return diag.Diagnostics{r.Connection.Diagnose(ctx, fmt.Sprintf("read the backups of %s %q", r.noun, name), err)}
		}
		p.Drill, warnings = outcome.Text(policy.DrillState(agents, project, name, e.Clock.Now())), agents.Warnings(name, e.Clock.Now())
	}
	running := project.Where(func(raw incus.Instance) bool { return strings.HasPrefix(raw.Name, sandbox.Name(name)) })
	p.Sandbox = types.StringNull()
	if (rehearses(rolloutArgument) || policy.DrillEvery > 0 || len(running) > 0) && sandbox.Exists(ctx, e, name) {
		p.Sandbox = types.StringValue(sandbox.Name(name))
		warnings = append(warnings, plan.Warning{Title: "Sandbox is left", Text: fmt.Sprintf("%s belongs to an apply that is running or was killed. "+
			"The next apply deletes it, and thaws what it has frozen.", sandbox.Name(name))})
	}
	return outcome.Warnings(r.Noun, name, warnings)
}

// CheckProtection returns the problems of a plan with backups, drills and rehearsals.
func CheckProtection(ctx context.Context, j *recovery.Job, apps ...rollout.Planned) ([]inventory.Problem, error) {
	all, err := j.Check(ctx)
	now := rollout.Rehearses(apps...)
	before := apps[0].Want.Prior.Config
	if err == nil && (now || (apps[0].Want.Rollout.Rehearse && (before == nil || !before.Rollout.Rehearse))) {
		var more []inventory.Problem
		more, err = j.CheckRehearsal(ctx)
		all = append(all, more...)
	}
	if now {
		all = append(all, inventory.Notice("Update is rehearsed", "the new version first starts in a sandbox, on a copy of the data. "+
			"If it fails there, the old version is never stopped"))
	}
	if apps[0].Want.Rollout.DiscardsFailedData {
		all = append(all, inventory.Notice("A rollback keeps no copy", "with rollout.keep_failed_data = false, a rollback discards what clients "+
			"have written to the new version. So does the rollback of an earlier apply that has not ended. Remove the argument to keep that data"))
	}
	if errors.Is(err, inventory.ErrRefused) {
		return append(all, inventory.Problem{Err: err}), nil
	}
	return all, err
}

// Prepare deletes the sandbox of a killed apply, restores a backup and runs a drill, as far as these are needed.
func Prepare(ctx context.Context, j *recovery.Job, prior Protection) ([]plan.Warning, error) {
	if !prior.Sandbox.IsNull() {
		if err := sandbox.Sweep(ctx, j.Engine, rollout.OwnerOf(j.Wants)); err != nil {
			return nil, err
		}
	}
	return j.Prepare(ctx)
}

// Sweep deletes the sandbox and the downloads of a resource that is being destroyed.
func (r *Base) Sweep(ctx context.Context, name string, p Protection, rolloutArgument types.Object) (err error) {
	if !p.Sandbox.IsNull() || !p.Drill.IsNull() || rehearses(rolloutArgument) {
		err = sandbox.Sweep(ctx, r.Connection.Engine, name)
	}
	if err == nil && !p.Backup.IsNull() {
		err = recovery.Sweep(ctx, r.Connection.Engine, name)
	}
	return err
}
