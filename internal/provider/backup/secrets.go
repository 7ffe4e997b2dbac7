package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
)

const passwordName = "RESTIC_PASSWORD"

// compareSecrets warns if secrets_wo differs from the secrets of the installed agent although secrets_wo_version is unchanged. Terraform cannot
// detect this itself, because write-only values are not in the state. No update is planned, because some secrets are different in every run.
func (r *Resource) compareSecrets(ctx context.Context, req resource.ModifyPlanRequest) diag.Diagnostics {
	if req.State.Raw.IsNull() || !r.Connection.Known() {
		return nil
	}

	var prior, config model
	diags := slices.Concat(req.State.Get(ctx, &prior), req.Config.Get(ctx, &config))
	sameNameAndVersion := config.Name.Equal(prior.Name) && config.SecretsVersion.Equal(prior.SecretsVersion)
	if diags.HasError() || !sameNameAndVersion || !argument.IsSet(config.Secrets) {
		return diags
	}

	installer := config.installer(r.Connection.Reader)
	agent, changed, err := installer.ChangedSecrets(ctx)
	difference := fmt.Sprintf("Backup %q: secrets_wo and the agent differ in %s, but secrets_wo_version is the same.",
		installer.Settings.Name, strings.Join(changed, ", "))
	switch {
	case err != nil:
		diags.AddWarning("Backup secrets are not compared", fmt.Sprintf("Backup %q: %s", installer.Settings.Name, outcome.Cause(err)))
	case slices.Contains(changed, passwordName):
		diags.AddWarning("Backup password differs", fmt.Sprintf("%s Backups and drills use the agent's password, so the one in the configuration "+
			"may open no backup after the loss of the server. The next agent gets it, for example after an upgrade of the provider, and that apply "+
			"fails unless it opens the repository.\n\nIf that is a mistake, put the former password back. To change the password, "+
			"first add the new one with `incus exec --project %s %s -- backup restic key add`. Then increase secrets_wo_version, and apply.",
			difference, r.Connection.Project, agent))
	case len(changed) > 0:
		diags.AddWarning("Backup secrets differ", difference+" To give the new values to the agent, increase secrets_wo_version, and apply.")
	}
	return diags
}
