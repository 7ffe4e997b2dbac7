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

// This file checks an App or an instance whose configuration has values that are known only during the apply. No real plan is possible then, so a trial
// plan assumes that the unknown values change.
//
// The errors of the trial are normally reported as a warning, because they may result from that assumption. They remain errors only if they also occur
// when the values stay the same, and if the unknown values are merely passed to the instance, so that their content can't matter.

var (
	// passThroughArguments hold text that is only passed to the instance.
	passThroughArguments = []string{"environment", "files", "command", "args", "description", "secrets_wo_version"}
	// inPlaceArguments can change without replacing the instances.
	inPlaceArguments = []string{"description", "backup", "rollout", "limits", "ports", "endpoint", "on_failure"}
	// identifyingArguments determine which instances exist, so not even a trial plan is possible without them.
	identifyingArguments = []string{"name", "type", "replicas", "nodes"}
)

// checkWithUnknowns runs the trial plan, and adds a warning to p that says what could not be checked.
func (p *Planning) checkWithUnknowns(ctx context.Context, req resource.ModifyPlanRequest) diag.Diagnostics {
	config, unknown := argument.AssumeUnknowns(req.Config, req.State.Raw)
	if len(unknown) == 0 {
		return nil
	}

	var (
		trial *Planning
		diags diag.Diagnostics
	)
	if p.Draft.Known(identifyingArguments...) {
		trial, diags = p.trialPlan(ctx, config, placeholderVariables(unknown))
	}

	// If the trial fails, try again without the simulated change. An error that remains doesn't depend on the unknown values.
	isConclusive := trial != nil && unknown.AreAllIn(passThroughArguments...)
	if isConclusive && diags.HasError() {
		if _, unchangedDiags := p.trialPlan(ctx, config, nil); unchangedDiags.HasError() {
			return unchangedDiags
		}
	}

	if trial != nil {
		p.Warnings = append(p.Warnings, trial.Warnings...)
	}

	// Tell the user which checks have to wait for the apply.
	if fullyChecked := p.IsNew() && isConclusive; !fullyChecked {
		point := p.Draft.Want.RestorePoint
		restores := !p.IsNew() && (unknown.Has("restore_point") || (point != "" && point != p.PriorDraft.Want.RestorePoint))
		gap := outcome.Gap{Values: unknown.Names(), Checked: trial != nil, Exists: !p.IsNew(), Restores: restores}
		p.Warnings = append(p.Warnings, gap.Warning())
	}
	return outcome.ErrorsAsWarning(diags)
}

// placeholderVariables returns environment variables that simulate a change of the unknown values, so that the trial plan replaces the instances. It
// returns none if all unknown values can be updated in place.
func placeholderVariables(unknown argument.Unknowns) map[string]string {
	const value = "known after apply"
	all := map[string]string{}
	for _, u := range unknown {
		if u.Argument == "environment" && u.Key != "" {
			all[u.Key] = value
		}
	}
	if len(all) == 0 && !unknown.AreAllIn(inPlaceArguments...) {
		all["KNOWN_AFTER_APPLY"] = value
	}
	return all
}

// trialPlan plans and checks a configuration with assumed values, after adding variables to its environment. It returns nil if that configuration is
// invalid or incomplete, and leaves it to the apply to report why.
func (p *Planning) trialPlan(ctx context.Context, config tfsdk.Config, variables map[string]string) (*Planning, diag.Diagnostics) {
	assumed := p.kind.NewModel()
	if diags := config.Get(ctx, assumed); diags.HasError() || assumed.Shared().Image.IsNull() {
		return nil, nil
	}

	trial := &Planning{Resource: p.Resource, State: p.State, PriorDraft: p.PriorDraft, Assumed: true, seen: p.seen, takeover: p.takeover, tag: p.tag}
	trial.Draft = p.kind.DraftOfConfig(ctx, assumed)
	if len(variables) > 0 {
		environment := map[string]string{}
		maps.Copy(environment, trial.Draft.Want.App.Environment)
		maps.Copy(environment, variables)
		trial.Draft.Want.App.Environment = environment
	}
	trial.fill(assumed) // plans the rollout and the computed attributes
	if trial.Plan == nil {
		return nil, nil
	}

	trial.planDrill(assumed.Shared()) // a drill is a trial restore of the latest backup
	if refusal := trial.refusal(); refusal != "" {
		return trial, diag.Diagnostics{trial.refuse(refusal)}
	}
	const queriesServer = true
	return trial, append(p.kind.Check(trial), trial.review(ctx, queriesServer)...)
}
