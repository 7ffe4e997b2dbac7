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

// Protection has the attributes about backups, sandboxes and a destroy, for all three resources.
type Protection struct {
	Backup  types.Object `tfsdk:"backup"`
	Drill   types.String `tfsdk:"backup_drill"`
	Sandbox types.String `tfsdk:"sandbox"`
	// OnDestroy is set by Lifecycle.
	OnDestroy types.String `tfsdk:"on_destroy"`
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

// Plan plans the computed attributes. postpone is set if the apply outdates the latest backup, or repairs something: a drill that
// fails would keep Terraform from the resources that depend on this one.
func (p *Protection) Plan(prior Protection, postpone bool) {
	p.Sandbox = types.StringNull()
	var r argument.Reader
	switch policy := r.Backup(context.Background(), p.Backup); {
	case !r.Known("backup"):
		p.Drill = types.StringUnknown()
	case policy.DrillEvery == 0:
		p.Drill = types.StringNull()
	case prior.Drill.IsNull() || policy.To != prior.policy().To:
		p.Drill = types.StringValue(recovery.Waiting)
	case prior.Drill.ValueString() == recovery.Due && !postpone:
		p.Drill = types.StringValue(recovery.Passed)
	default:
		p.Drill = prior.Drill
	}
}

// Request returns the part of an apply that follows from these attributes and their prior values.
func (p Protection) Request(prior Protection) operation.Goal {
	return operation.Goal{SandboxLeft: !prior.Sandbox.IsNull(), Backup: recovery.Intent{
		Policy: p.policy(), Before: prior.policy(), FirstDrill: prior.Drill.IsNull() && !p.Drill.IsNull(),
		Drills: prior.Drill.ValueString() == recovery.Due && p.Drill.ValueString() == recovery.Passed,
	}}
}

// Removal is Request for a destroy.
func (p Protection) Removal(owner string, rolloutArgument types.Object) operation.Removal {
	return operation.Removal{Owner: owner, HasTemporaries: !p.Sandbox.IsNull() || !p.Backup.IsNull() || rehearses(rolloutArgument)}
}

// RecordDrill corrects the planned attributes after a drill that has failed.
func (p *Protection) RecordDrill(report operation.Report) {
	if errors.Is(report.Err, recovery.ErrDrill) {
		p.Drill = types.StringValue(recovery.Failed)
	}
}

// RefreshProtection sets the computed attributes, and warns of failed backups.
func (r *Base) RefreshProtection(ctx context.Context, name string, p *Protection, rolloutArgument types.Object, project inventory.Project) diag.Diagnostics {
	var warnings app.Warnings
	e, policy := r.Connection.Reader, p.policy()
	for _, raw := range r.instancesOf(project, name) {
		if raw.Config[app.KeyHaltedBackup] != "" {
			policy.Backup = app.BackupOf(raw.Config).Backup
		}
	}
	if policy.To != "" {
		agents, err := backup.AgentsIn(project, e.Points(), policy.To)
		if err != nil {
			return diag.Diagnostics{r.Connection.Diagnose(ctx, fmt.Sprintf("read the backups of %s %q", r.noun, name), err)}
		}
		drill := policy.DrillState(agents, project, name, e.Clock.Now())
		if drill == recovery.Due && r.hasOfflineNode(ctx) { // its sandbox would get no network
			drill = recovery.Waiting
		}
		p.Drill, warnings = outcome.Text(drill), agents.Warnings(name, e.Clock.Now())
		for _, other := range policy.AlsoTo {
			more, err := backup.AgentsIn(project, e.Points(), other)
			if err != nil {
				return diag.Diagnostics{r.Connection.Diagnose(ctx, fmt.Sprintf("read the backups of %s %q", r.noun, name), err)}
			}
			for _, w := range more.Warnings(name, e.Clock.Now()) {
				warnings = append(warnings, app.Warningf(backup.FurtherTitle, "to %q: %s", other, w.Text))
			}
		}
		if p.Drill.ValueString() == recovery.Failed {
			warnings = append(warnings, app.Warningf("Last drill failed", "its backup did not come back in the drill of %s. "+
				"Fix the cause, and back up again. The next apply then repeats the drill.", backup.When(agents.FailedDrill(name))))
		}
	}
	running := project.Where(func(raw incus.Instance) bool { return strings.HasPrefix(raw.Name, temporary.SandboxName(name)) })
	p.Sandbox = types.StringNull()
	if (rehearses(rolloutArgument) || policy.DrillEvery > 0 || len(running) > 0) && e.Sweeper(nil).HasSandbox(ctx, name) {
		p.Sandbox = types.StringValue(temporary.SandboxName(name))
		warnings = append(warnings, app.Warningf("Sandbox is left", "%s belongs to an apply that is running or was killed. "+
			"The next apply deletes it.", temporary.SandboxName(name)))
	}
	return outcome.Warnings(r.Noun, name, warnings)
}

// instancesOf tells a stack from an App of the same name.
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
