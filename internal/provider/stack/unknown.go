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

// With unknown values, a stack is planned twice: as if they changed, and as if they stayed. The first plan has the warnings. What both have in
// common is certain, if the values can't have any other effect.

// inPlace has the arguments whose change replaces no instance, and changes no computed attribute of a service.
var inPlace = []string{"backup", "rollout", "on_failure"}

// partial is the plan of a stack with unknown values.
type partial struct {
	*Resource
	unknown argument.Unknowns
	assumed model  // the configuration; see argument.Assume
	state   *model // nil for a new stack
	known   stack.Memory
}

// trial is a plan with assumed values.
type trial struct {
	change  *stack.Change // nil if there is no plan
	planned model
	diags   diag.Diagnostics
	unsure  bool // its errors may be due to the assumptions
}

// planPartly checks a configuration with unknown values, and sets the attributes of next that they can't change.
func (r *Resource) planPartly(ctx context.Context, req resource.ModifyPlanRequest, next, state *model, known stack.Memory) (app.Warnings, diag.Diagnostics) {
	config, unknown := argument.Assume(req.Config, req.State.Raw)
	p := &partial{Resource: r, unknown: unknown, state: state, known: known}
	if diags := config.Get(ctx, &p.assumed); diags.HasError() {
		return nil, diags
	}
	if p.assumed.Secrets.IsUnknown() {
		p.unknown = append(p.unknown, argument.Unknown{Argument: "secrets_wo"})
	}

	if diags := p.checkReplacementPartly(ctx); diags.HasError() {
		return nil, diags
	}

	var changed, same trial
	if !p.unknown.Has("name") && !p.unknown.Has("secrets_wo") && len(p.assumed.Files.Elements())+len(p.assumed.Contents.Elements()) > 0 {
		changed, same = p.try(ctx, true), p.try(ctx, false)
	}
	p.keep(next, changed, same)

	checked := changed.change != nil && !changed.change.Project.Guesses.Invented
	var warnings app.Warnings
	if checked {
		warnings, changed.diags = r.review(ctx, *changed.change, &changed.planned, state)
	} else if changed.change != nil {
		warnings = changed.change.Warnings
	}

	sure := p.onlyTexts() && !changed.unsure
	if sure && changed.diags.HasError() {
		if same.change != nil {
			_, same.diags = r.review(ctx, *same.change, &same.planned, state)
		}
		if same.diags.HasError() {
			return nil, same.diags
		}
	}

	if complete := state == nil && checked && sure; !complete {
		restores := state != nil && !next.RestorePoint.IsNull() && !next.RestorePoint.Equal(state.RestorePoint)
		gap := outcome.Gap{Values: p.unknown.Names(), Checked: checked, Exists: state != nil, Restores: restores}
		warnings = append(warnings, gap.Warning())
	}
	return warnings, outcome.ErrorsAsWarning(changed.diags)
}

// variables returns the names of the unknown variables. It reports false if even those are unknown.
func (p *partial) variables() (names []string, named bool) {
	for _, u := range p.unknown {
		if u.Argument == "variables" {
			names = append(names, u.Key)
		}
	}
	return names, !slices.Contains(names, "")
}

// onlyTexts reports whether no argument is unknown but single variables, the version of the secrets, and further ones.
func (p *partial) onlyTexts(further ...string) bool {
	_, named := p.variables()
	return named && p.unknown.In(append([]string{"variables", "secrets_wo_version"}, further...)...)
}

// try plans as if the unknown values changed, or stayed. It asks the server only about its nodes.
func (p *partial) try(ctx context.Context, changes bool) trial {
	t := trial{planned: p.assumed, unsure: true}
	arguments, diags := readArguments(ctx, &p.assumed, p.Connection.Project)
	if diags.HasError() { // a value that was left out is required
		return t
	}
	names, _ := p.variables()
	arguments.Input.Unknown = slices.DeleteFunc(names, func(name string) bool {
		_, former := arguments.Input.Variables[name]
		return name == "" || (former && !changes)
	})
	if changes && p.unknown.Has("secrets_wo_version") {
		arguments.SecretsVersion++
	}

	d, err := stack.Load(ctx, arguments, p.known.Services)
	if err != nil {
		t.diags, t.unsure = loadFailure(arguments.Input.Name, err), errors.As(err, new(compose.UnsureError))
		return t
	}
	t.unsure = len(d.Project.Guesses.Keys) > 0
	if changes && !p.onlyTexts(inPlace...) {
		d.Project.AssumeChange()
	}

	known, diags := p.withCluster(ctx, &p.assumed, d, p.known)
	if diags.HasError() {
		t.diags = diags
		return t
	}
	switch c := p.planOf(d, p.state, known, changes); {
	case c.Outage != nil:
		t.diags = duringOutage(d.Input.Name, *c.Outage, !changes)
	case c.Refusal != nil:
		t.diags = diag.Diagnostics{p.refusal(ctx, d.Input.Name, c.Refusal)}
	default:
		t.change = &c
		t.planned.fill(c, p.state)
		p.claim(c, known)
	}
	return t
}

// keep sets the attributes that are the same with any value.
func (p *partial) keep(next *model, changed, same trial) {
	_, named := p.variables()
	listed := named && !slices.ContainsFunc([]string{"files", "contents", "env_files", "overrides"}, p.unknown.Has)
	if changed.change == nil || same.change == nil || !listed || !changed.change.Project.Guesses.KeepServices() {
		return
	}

	guessed := changed.change.Project.Guesses.Keys
	guessesImage := slices.Contains(guessed, "image")
	guessesMore := slices.ContainsFunc(guessed, func(key string) bool { return key != "image" })
	placesAgain := guessesImage && changed.change.OnCluster() // an image may bring volumes
	precise := p.onlyTexts(inPlace...) && !guessesMore && !placesAgain

	entries, others := entriesOf(changed.planned.Services), entriesOf(withoutNewValues(same.planned.Services, p.state, same.change.Project))
	for _, s := range changed.change.Project.Services {
		for key, value := range entries[s.Name] {
			holds := precise
			switch {
			case key == "id":
				holds = true
			case guessesImage && s.Undecided:
				holds = false
			case key == "image":
				holds = true
			case key == "labels":
				holds = precise && s.KnowsLabels()
			}
			if !holds || !value.Equal(others[s.Name][key]) {
				entries[s.Name][key] = unknownEntry[key]
			}
		}
	}
	next.Services = servicesValue(entries)

	if precise && changed.planned.Network.Equal(same.planned.Network) {
		next.Network, next.Endpoints = changed.planned.Network, changed.planned.Endpoints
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
