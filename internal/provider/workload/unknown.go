package workload

import (
	"context"
	"maps"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
)

// With unknown values, an App or an instance is checked as if they changed. An error counts only if it remains when they stay, and if they are
// texts that an instance only gets to read.

var (
	onlyRead = []string{"environment", "files", "command", "args", "description", "secrets_wo_version"}
	inPlace  = []string{"description", "backup", "rollout", "limits", "ports", "endpoint", "on_failure"}
	// identifying has the arguments without which the plan can't even tell the instances.
	identifying = []string{"name", "type", "replicas", "nodes"}
)

// checkPartly checks a configuration for which there is no plan, because it has unknown values.
func (p *Planning) checkPartly(ctx context.Context, req resource.ModifyPlanRequest) diag.Diagnostics {
	config, unknown := argument.Assume(req.Config, req.State.Raw)
	if len(unknown) == 0 {
		return nil
	}

	var (
		changed *Planning
		diags   diag.Diagnostics
	)
	if p.Draft.Known(identifying...) {
		changed, diags = p.try(ctx, config, changedVariables(unknown))
	}
	sure := changed != nil && unknown.In(onlyRead...)
	if sure && diags.HasError() {
		if _, same := p.try(ctx, config, nil); same.HasError() {
			return same
		}
	}

	if changed != nil {
		p.Warnings = append(p.Warnings, changed.Warnings...)
	}
	if complete := p.New() && sure; !complete {
		point := p.Draft.Want.RestorePoint
		restores := !p.New() && (unknown.Has("restore_point") || (point != "" && point != p.Before.Want.RestorePoint))
		gap := outcome.Gap{Values: unknown.Names(), Checked: changed != nil, Exists: !p.New(), Restores: restores}
		p.Warnings = append(p.Warnings, gap.Warning())
	}
	return outcome.ErrorsAsWarning(diags)
}

// changedVariables returns environment variables that stand for a change of the unknown values, so that a plan replaces the instances.
func changedVariables(unknown argument.Unknowns) map[string]string {
	const value = "known after apply"
	all := map[string]string{}
	for _, u := range unknown {
		if u.Argument == "environment" && u.Key != "" {
			all[u.Key] = value
		}
	}
	if len(all) == 0 && !unknown.In(inPlace...) {
		all["KNOWN_AFTER_APPLY"] = value
	}
	return all
}

// try plans and checks a configuration with assumed values, and with further environment variables. It returns nil if that is not valid.
func (p *Planning) try(ctx context.Context, config tfsdk.Config, variables map[string]string) (*Planning, diag.Diagnostics) {
	assumed := p.kind.NewModel()
	if diags := config.Get(ctx, assumed); diags.HasError() || assumed.Shared().Image.IsNull() {
		return nil, nil
	}

	trial := &Planning{Resource: p.Resource, State: p.State, Before: p.Before, Assumed: true, seen: p.seen, takeover: p.takeover, tag: p.tag}
	trial.Draft = p.kind.Written(ctx, assumed)
	if len(variables) > 0 {
		environment := map[string]string{}
		maps.Copy(environment, trial.Draft.Want.App.Environment)
		maps.Copy(environment, variables)
		trial.Draft.Want.App.Environment = environment
	}
	trial.fill(assumed)
	if trial.Plan == nil {
		return nil, nil
	}

	trial.planDrill(assumed.Shared())
	if refusal := trial.refusal(); refusal != "" {
		return trial, diag.Diagnostics{trial.refuse(refusal)}
	}
	return trial, append(p.kind.Check(trial), trial.review(ctx, true)...)
}
