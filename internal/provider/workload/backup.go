package workload

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// This file plans and refreshes the attributes that concern the safety of a workload's data. A drill is a periodic trial restore of the latest backup,
// which runs as part of an apply. A sandbox is the temporary copy of the workload in which a drill, or the rehearsal of an update, runs.
// Backups are made by agents: instances that a homelabops_backup installs to run restic.

// Protection holds the attributes about backups, sandboxes and the effects of a destroy. Stacks, Apps and instances all embed it in their models.
type Protection struct {
	Backup  types.Object `tfsdk:"backup"`
	Drill   types.String `tfsdk:"backup_drill"`
	Sandbox types.String `tfsdk:"sandbox"`
	// OnDestroy says what a destroy does to the workload's data. It is set by Lifecycle.
	OnDestroy types.String `tfsdk:"on_destroy"`
}

// backupPolicy parses the argument "backup". It ignores errors, because the validation of the configuration reports them.
func (p Protection) backupPolicy() recovery.Policy {
	return new(argument.Reader).Backup(context.Background(), p.Backup)
}

// ExtendTimeouts returns l adjusted for backups. An apply that restores or drills a backup may have to download any amount of data, and a refresh may have to
// wait while a backup freezes the instances.
func (p Protection) ExtendTimeouts(l TimeLimits, restorePoint types.String) TimeLimits {
	policy := p.backupPolicy()
	restorePointIsBackup := app.BackupID(app.PointName(restorePoint.ValueString())) != ""
	l.MayCopyData = l.MayCopyData || policy.RequestsRestore() || policy.DrillEvery > 0 || restorePointIsBackup
	l.BackupPause = policy.MaxPause
	return l
}

// PlanDrill plans the attributes sandbox and backup_drill. It schedules a drill by changing backup_drill from "due" to "passed". sandbox is always planned
// as null, so a leftover sandbox that the refresh has found shows up as a change, and the apply deletes it.
//
// postpone leaves a due drill for a later apply. Callers set it if this apply makes the latest backup outdated or repairs something, because a failed
// drill would keep Terraform from applying the resources that depend on this resource.
func (p *Protection) PlanDrill(prior Protection, postpone bool) {
	p.Sandbox = types.StringNull()
	var r argument.Reader
	switch policy := r.Backup(context.Background(), p.Backup); {
	case !r.Known("backup"):
		p.Drill = types.StringUnknown()
	case policy.DrillEvery == 0:
		p.Drill = types.StringNull()
	case prior.Drill.IsNull() || policy.To != prior.backupPolicy().To: // drills were just turned on, or the repository changes: wait for a backup
		p.Drill = types.StringValue(recovery.Waiting)
	case prior.Drill.ValueString() == recovery.Due && !postpone:
		p.Drill = types.StringValue(recovery.Passed)
	default:
		p.Drill = prior.Drill
	}
}

// BackupGoal returns the backup and sandbox work for an apply, given the planned attributes p and their prior values.
func (p Protection) BackupGoal(prior Protection) operation.Goal {
	return operation.Goal{HasLeftoverSandbox: !prior.Sandbox.IsNull(), Backup: recovery.Intent{
		Policy: p.backupPolicy(), PriorPolicy: prior.backupPolicy(), EnablesDrills: prior.Drill.IsNull() && !p.Drill.IsNull(),
		RunsDrill: prior.Drill.ValueString() == recovery.Due && p.Drill.ValueString() == recovery.Passed,
	}}
}

// Removal is the counterpart of BackupGoal for a destroy. owner is the name of the workload, and rolloutArgument is its argument "rollout".
func (p Protection) Removal(owner string, rolloutArgument types.Object) operation.Removal {
	mayHaveTemporaryObjects := !p.Sandbox.IsNull() || !p.Backup.IsNull() || rehearses(rolloutArgument)
	return operation.Removal{Owner: owner, HasTemporaries: mayHaveTemporaryObjects}
}

// RecordDrill changes backup_drill from the planned "passed" to "failed" if the apply's drill has failed.
func (p *Protection) RecordDrill(report operation.Report) {
	if errors.Is(report.Err, recovery.ErrDrill) {
		p.Drill = types.StringValue(recovery.Failed)
	}
}

// RefreshProtection updates backup_drill and sandbox in p from the server. It returns warnings about failed backups, a failed drill, and a sandbox that an
// apply has left behind.
func (r *Base) RefreshProtection(ctx context.Context, name string, p *Protection, rolloutArgument types.Object, project inventory.Project) diag.Diagnostics {
	var warnings app.Warnings
	engine, policy := r.Connection.Reader, p.backupPolicy()

	// Backup settings that were changed during running = false are stored on the instances, and take precedence.
	for _, raw := range r.instancesOf(project, name) {
		if raw.Config[app.KeyHaltedBackup] != "" {
			policy.Backup = app.BackupOf(raw.Config).Backup
		}
	}

	if hasBackups := policy.To != ""; hasBackups { // To names the homelabops_backup
		agents, err := backup.AgentsIn(project, engine.PointStore(), policy.To)
		if err != nil {
			return diag.Diagnostics{r.Connection.Diagnose(ctx, fmt.Sprintf("read the backups of %s %q", r.noun, name), err)}
		}

		drill := policy.DrillState(agents, project, name, engine.Clock.Now())
		if drill == recovery.Due && r.hasOfflineNode(ctx) { // the sandbox needs a new network, which Incus can't create while a node is offline
			drill = recovery.Waiting
		}
		p.Drill, warnings = outcome.Text(drill), agents.Warnings(name, engine.Clock.Now())
		warnings.Add(agents.LogWarnings(name, r.instancesOf(project, name), engine.Clock.Now())...)

		for _, other := range policy.AlsoTo { // the additional repositories, which are never drilled
			more, err := backup.AgentsIn(project, engine.PointStore(), other)
			if err != nil {
				return diag.Diagnostics{r.Connection.Diagnose(ctx, fmt.Sprintf("read the backups of %s %q", r.noun, name), err)}
			}
			for _, w := range append(more.Warnings(name, engine.Clock.Now()), more.LogWarnings(name, r.instancesOf(project, name), engine.Clock.Now())...) {
				warnings = append(warnings, app.Warningf(backup.FurtherTitle, "to %q: %s", other, w.Text))
			}
		}

		if p.Drill.ValueString() == recovery.Failed {
			warnings = append(warnings, app.Warningf("Last drill failed", "its backup did not come back in the drill of %s. "+
				"Fix the cause, and back up again. The next apply then repeats the drill.", backup.When(agents.FailedDrill(name))))
		}
	}

	sandboxInstances := project.Where(func(raw incus.Instance) bool { return strings.HasPrefix(raw.Name, temporary.SandboxName(name)) })
	p.Sandbox = types.StringNull()
	mayHaveSandbox := rehearses(rolloutArgument) || policy.DrillEvery > 0 || len(sandboxInstances) > 0
	if mayHaveSandbox && engine.Sweeper(nil).HasSandbox(ctx, name) { // nil: no additional storage pools to search
		p.Sandbox = types.StringValue(temporary.SandboxName(name))
		warnings = append(warnings, app.Warningf("Sandbox is left", "%s belongs to an apply that is running or was killed. "+
			"The next apply deletes it.", temporary.SandboxName(name)))
	}
	return outcome.Warnings(r.Noun, name, warnings)
}

// instancesOf returns the instances of the named workload. A stack and an App can have the same name, so the lookup depends on the kind of resource.
func (r *Base) instancesOf(project inventory.Project, name string) []incus.Instance {
	if r.noun == "stack" {
		return project.OfOwner(name)
	}
	return project.OfApp(name)
}

func (r *Base) hasOfflineNode(ctx context.Context) bool {
	nodes, err := fleet.Read(ctx, r.Connection.Reader.Incus)
	return err == nil && len(nodes.Offline()) > 0
}
