package workload

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file refuses a workload whose backups would lack a place to which it can write, unless the user has excluded that place.

// Occasion is the reason for a workload's plan.
type Occasion int

// The occasions of a plan. Only an Edit is refused. Terraform makes an ordinary plan before `terraform destroy`, so an error in a plan without an edit
// would block the destroy, as well as repairs and nightly updates. A rescue must not wait for a decision about future backups.
const (
	NoEdit   Occasion = iota // the configuration is the deployed one
	Edit                     // the user creates or edits the workload
	Rescue                   // the user returns to a restore point, or gives up a dead node
	Recovery                 // the user creates the workload with backup.restore; this counts as an Edit if the workload has no backup
)

// OccasionOf returns the occasion of a plan that neither returns to a restore point nor gives up a node.
func (p Protection) OccasionOf(isNew, isEdited bool) Occasion {
	switch {
	case isNew && p.backupPolicy().RequestsRestore():
		return Recovery
	case isNew, isEdited:
		return Edit
	}
	return NoEdit
}

// BackupScope holds what CheckUndecided needs to know about a planned workload.
type BackupScope struct {
	Name            string
	Backup          app.Backup
	Wants           []plan.Request
	DatabaseFolders []string // see recovery.Questions
}

// CheckUndecided returns the lines that the user has to choose from: as an error for an Edit, and otherwise as a warning.
func (r *Base) CheckUndecided(ctx context.Context, s BackupScope, occasion Occasion) diag.Diagnostics {
	questions, err := recovery.Questions(ctx, r.Connection.Reader, s.Backup, s.Wants, s.DatabaseFolders)
	if err != nil {
		return diag.Diagnostics{r.Connection.Diagnose(ctx, fmt.Sprintf("check the backup of %s %q", r.noun, s.Name), err)}
	}
	if len(questions) == 0 {
		return nil
	}

	text := recovery.DescribeQuestions(questions)
	if occasion == Edit || (occasion == Recovery && r.hasNoBackup(ctx, s)) {
		return diag.Diagnostics{outcome.Refusal("%s %q: %s\n\nNothing was changed.", r.Noun, s.Name, text)}
	}
	return outcome.Warnings(r.Noun, s.Name, app.Warnings{
		app.Warningf("Backups lack data", "%s\n\nIts backups go on without these places, and its next edit is refused until you have chosen.", text),
	})
}

// hasNoBackup reports whether the repository is known to have no backup of a workload. Users leave restore = "latest" in their configurations, and so
// also give it to new workloads. If the agent doesn't exist yet, Terraform plans again once it does.
func (r *Base) hasNoBackup(ctx context.Context, s BackupScope) bool {
	agents, err := backup.FindAgents(ctx, r.Connection.Reader.PointStore(), s.Backup.To)
	if err != nil {
		return false
	}
	all, err := agents.List(ctx)
	return err == nil && !slices.ContainsFunc(all, func(one backup.Snapshot) bool { return one.Owner == s.Name })
}

// checkUndecided is CheckUndecided for an App or an instance.
func (p *Planning) checkUndecided(ctx context.Context, isEdited bool) diag.Diagnostics {
	if p.Plan == nil || !p.Connection.Known() || !p.Draft.Known("backup") { // Terraform plans again when the values are known
		return nil
	}

	occasion := p.backup.OccasionOf(p.IsNew(), isEdited)
	if p.Plan.RestorePoint != "" {
		occasion = Rescue
	}
	want := p.Draft.Want
	return p.CheckUndecided(ctx, BackupScope{Name: want.App.Name, Backup: p.backup.backupPolicy().Backup, Wants: []plan.Request{want}}, occasion)
}
