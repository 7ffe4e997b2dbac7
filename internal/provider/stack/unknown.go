package stack

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file plans a stack whose configuration contains unknown values, such as a variable that comes from another resource. The stack is planned
// twice: once assuming that the unknown values change, and once assuming that they stay as they are in the state. The first plan provides the
// warnings. An attribute on which both plans agree is planned as known, provided that no other value could lead to a different result.

// inPlaceArguments lists the arguments that can change without replacing an instance or changing a computed attribute of a service.
var inPlaceArguments = []string{"backup", "rollout", "on_failure"}

// partialPlanner plans a stack whose configuration contains unknown values.
type partialPlanner struct {
	*Resource
	unknown argument.Unknowns
	assumed model              // the configuration, with unknown values taken from the state or left out; see argument.AssumeUnknowns
	state   *model             // nil for a new stack
	memory  stack.PrivateState // what the last refresh has stored in Terraform's private state
}

// trialPlan is the result of planning with assumed values. For an unknown variable, the Compose loader has to guess a value, and records in
// Project.Guesses where the files use such a guess.
type trialPlan struct {
	change             *stack.Change // nil if planning failed
	planned            model
	diags              diag.Diagnostics
	errorsAreUncertain bool // the errors in diags may be caused by the assumed values
}

// planWithUnknowns checks a configuration with unknown values, and sets those attributes of next that do not depend on the unknown values.
func (r *Resource) planWithUnknowns(
	ctx context.Context, req resource.ModifyPlanRequest, next, state *model, memory stack.PrivateState,
) (app.Warnings, diag.Diagnostics) {
	config, unknown := argument.AssumeUnknowns(req.Config, req.State.Raw)
	p := &partialPlanner{Resource: r, unknown: unknown, state: state, memory: memory}
	if diags := config.Get(ctx, &p.assumed); diags.HasError() {
		return nil, diags
	}
	if p.assumed.Secrets.IsUnknown() { // AssumeUnknowns doesn't list write-only arguments, but the plan needs the names of the secrets
		p.unknown = append(p.unknown, argument.Unknown{Argument: "secrets_wo"})
	}

	if diags := p.checkReplacementArguments(ctx); diags.HasError() {
		return nil, diags
	}

	var ifChanged, ifSame trialPlan
	// Planning needs the name of the stack, the names of its secrets, and at least one Compose file.
	if !p.unknown.Has("name") && !p.unknown.Has("secrets_wo") && len(p.assumed.Files.Elements())+len(p.assumed.Contents.Elements()) > 0 {
		const valuesChange, valuesStay = true, false
		ifChanged, ifSame = p.planAssuming(ctx, valuesChange), p.planAssuming(ctx, valuesStay)
	}
	p.setCertainAttributes(next, ifChanged, ifSame)

	// Check the plan against the server, unless a value had to be made up for a variable that has neither a previous value nor a default.
	checksOnServer := ifChanged.change != nil && !ifChanged.change.Project.Guesses.Invented
	var warnings app.Warnings
	if checksOnServer {
		warnings, ifChanged.diags = r.reviewChange(ctx, *ifChanged.change, &ifChanged.planned, state)
	} else if ifChanged.change != nil {
		warnings = ifChanged.change.Warnings
	}

	// An error fails the plan only if the assumptions cannot have caused it and both plans fail. Otherwise it becomes a warning at the end.
	errorsAreCertain := p.onlyVariablesUnknown() && !ifChanged.errorsAreUncertain
	if errorsAreCertain && ifChanged.diags.HasError() {
		if ifSame.change != nil {
			_, ifSame.diags = r.reviewChange(ctx, *ifSame.change, &ifSame.planned, state)
		}
		if ifSame.diags.HasError() {
			return nil, ifSame.diags
		}
	}

	// Tell the user that some checks have to wait for the apply. The only exception is a new stack that was checked on the server with certain results.
	if complete := state == nil && checksOnServer && errorsAreCertain; !complete {
		restores := state != nil && !next.RestorePoint.IsNull() && !next.RestorePoint.Equal(state.RestorePoint)
		gap := outcome.Gap{Values: p.unknown.Names(), Checked: checksOnServer, Exists: state != nil, Restores: restores}
		warnings = append(warnings, gap.Warning())
	}
	return warnings, outcome.ErrorsAsWarning(ifChanged.diags)
}

// unknownVariables returns the names of the variables with unknown values. namesKnown is false if the whole map `variables` is unknown.
func (p *partialPlanner) unknownVariables() (names []string, namesKnown bool) {
	for _, u := range p.unknown {
		if u.Argument == "variables" {
			names = append(names, u.Key)
		}
	}
	return names, !slices.Contains(names, "")
}

// onlyVariablesUnknown reports whether all unknown values are individual variables, secrets_wo_version, or in the arguments listed in except.
func (p *partialPlanner) onlyVariablesUnknown(except ...string) bool {
	_, namesKnown := p.unknownVariables()
	return namesKnown && p.unknown.AreAllIn(append([]string{"variables", "secrets_wo_version"}, except...)...)
}

// planAssuming plans the stack as if the unknown values changed, or as if they stayed the same if changes is false. It only queries the server for
// its nodes.
func (p *partialPlanner) planAssuming(ctx context.Context, changes bool) trialPlan {
	t := trialPlan{planned: p.assumed, errorsAreUncertain: true}
	arguments, diags := readArguments(ctx, &p.assumed, p.Connection.Project)
	if diags.HasError() { // an unknown value that was left out is required
		return t
	}

	// A variable that is assumed to stay the same uses its previous value. It remains unknown only if it has none.
	names, _ := p.unknownVariables()
	arguments.Input.UnknownNames = slices.DeleteFunc(names, func(name string) bool {
		_, hasPriorValue := arguments.Input.Variables[name]
		return name == "" || (hasPriorValue && !changes)
	})
	if changes && p.unknown.Has("secrets_wo_version") {
		arguments.SecretsVersion++ // any other number simulates new secrets
	}

	d, err := stack.Load(ctx, arguments, p.memory.Services)
	if err != nil {
		t.diags, t.errorsAreUncertain = loadFailure(arguments.Input.Name, err), errors.As(err, new(compose.UnsureError))
		return t
	}
	t.errorsAreUncertain = len(d.Project.Guesses.Keys) > 0 // an unknown variable is used in the Compose files
	// Loading has simulated a change of the variables. For any other unknown argument, assume that all services are replaced.
	if changes && !p.onlyVariablesUnknown(inPlaceArguments...) {
		d.Project.AssumeChange()
	}

	memory, diags := p.withCluster(ctx, &p.assumed, d, p.memory)
	if diags.HasError() {
		t.diags = diags
		return t
	}
	switch c := p.computeChange(d, p.state, memory, changes); {
	case c.Outage != nil:
		t.diags = outageDiagnostics(d.Input.Name, *c.Outage, !changes)
	case c.Refusal != nil:
		t.diags = diag.Diagnostics{p.diagnoseCheckError(ctx, d.Input.Name, c.Refusal)}
	default:
		t.change = &c
		t.planned.setPlannedAttributes(c, p.state)
		p.announceNewServices(c, memory)
	}
	return t
}

// setCertainAttributes sets those computed attributes of next that are the same for all possible values of the unknown arguments. ifChanged and
// ifSame are the two results of planAssuming.
func (p *partialPlanner) setCertainAttributes(next *model, ifChanged, ifSame trialPlan) {
	_, namesKnown := p.unknownVariables()
	sourcesKnown := namesKnown && !slices.ContainsFunc([]string{"files", "contents", "env_files", "overrides"}, p.unknown.Has)
	bothPlanned := ifChanged.change != nil && ifSame.change != nil
	// Nothing is certain if an unknown value may add or remove a service.
	if !bothPlanned || !sourcesKnown || !ifChanged.change.Project.Guesses.KeepServices() {
		return
	}

	// guessed lists the Compose keys, such as "image", in which an unknown variable is used. If those variables can affect nothing but the image, the
	// two plans cover all outcomes.
	guessed := ifChanged.change.Project.Guesses.Keys
	guessesImage := slices.Contains(guessed, "image")
	guessesMore := slices.ContainsFunc(guessed, func(key string) bool { return key != "image" })
	mayChangeNodes := guessesImage && ifChanged.change.OnCluster() // another image may declare volumes, which affect the choice of nodes
	coversAllOutcomes := p.onlyVariablesUnknown(inPlaceArguments...) && !guessesMore && !mayChangeNodes

	// entries and sameEntries hold the attributes of each service in the two plans. An attribute stays known only if it is certain and equal in both.
	entries, sameEntries := entriesOf(ifChanged.planned.Services), entriesOf(keepImportedNulls(ifSame.planned.Services, p.state))
	for _, s := range ifChanged.change.Project.Services {
		for key, value := range entries[s.Name] {
			certain := coversAllOutcomes
			switch {
			case key == "id":
				certain = true
			case guessesImage && s.Undecided: // the service depends on an unknown variable, which may be in its image
				certain = false
			case key == "image": // no unknown variable is used in this service's image
				certain = true
			case key == "labels":
				certain = coversAllOutcomes && s.KnowsLabels()
			}
			if !certain || !value.Equal(sameEntries[s.Name][key]) {
				entries[s.Name][key] = unknownEntry[key]
			}
		}
	}
	next.Services = servicesValue(entries)

	if coversAllOutcomes && ifChanged.planned.Network.Equal(ifSame.planned.Network) {
		next.Network, next.Endpoints = ifChanged.planned.Network, ifChanged.planned.Endpoints
	}
}

// unknownEntry has an unknown value for each attribute of a service.
var unknownEntry = func() entry {
	all := entry{}
	for key := range serviceType.AttrTypes {
		all[key] = types.StringUnknown()
	}
	all["nodes"], all["labels"] = types.ListUnknown(types.StringType), types.MapUnknown(types.StringType)
	all["port"] = types.Int64Unknown()
	return all
}()
