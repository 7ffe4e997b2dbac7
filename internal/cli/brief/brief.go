// Package brief condenses a saved Terraform plan into the short form that `homelabops plan` prints.
//
// The provider already describes each change in its attributes and warnings, and this package only arranges those texts. The only other values that
// it takes from the plan are names and ports, so the short form contains no secrets.
package brief

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
)

// Plan is the short form of a plan. `homelabops plan --json` prints it as JSON.
type Plan struct {
	Resources []Resource `json:"resources"` // changes that delete something come first
	Outputs   []string   `json:"outputs"`   // names of the outputs that change
	Messages  []Message  `json:"messages"`  // the errors, and the warnings that belong to no resource
}

// Resource is a resource that changes or has a warning.
type Resource struct {
	Address       string    `json:"address"`
	Name          string    `json:"name"` // the name argument if it is known and unique, or else the address
	Action        Action    `json:"action"`
	Summary       string    `json:"summary"`
	Downtime      string    `json:"downtime"` // such as "about 14s"; empty if there is none, or no estimate
	IsDestructive bool      `json:"deletes"`  // the change deletes the resource, a part of it, or data
	HoldReasons   []string  `json:"held"`     // why it is not updated although its image tags point to new builds
	Notes         []string  `json:"notes"`    // information that needs no action
	Warnings      []Message `json:"warnings"`
	// Differences lists the ways in which a stack behaves differently than it would in Docker.
	Differences []string `json:"differences"`

	isRisky bool // a warning says that the change removes a protection or exposes something
}

// Action says what Terraform does with a resource.
type Action string

// The actions. A resource that is imported or moved, and also changes, gets the action of the change.
const (
	Destroy Action = "destroy"
	Replace Action = "replace"
	Forget  Action = "forget"
	Create  Action = "create"
	Update  Action = "update"
	Import  Action = "import"
	Move    Action = "move"
	Invoke  Action = "invoke"
	None    Action = "none"
)

// Message is an error or a warning.
type Message struct {
	Severity string `json:"severity"`
	Location string `json:"place"` // a resource, or a file and a line
	Title    string `json:"title"`
	Text     string `json:"text"`
}

// Condense returns the short form of a saved plan. diagnostics are the errors and warnings of the `terraform plan` that saved it.
func Condense(saved terraform.ShowOutput, diagnostics []terraform.Diagnostic) Plan {
	p := Plan{Resources: []Resource{}, Outputs: []string{}, Messages: []Message{}}
	for _, c := range saved.Changes {
		if c.Mode == "managed" { // not a data source
			p.Resources = append(p.Resources, describe(c))
		}
	}
	for _, a := range saved.Actions {
		p.Resources = append(p.Resources, newResource(a.Address, Invoke, "invoke"))
	}
	for _, name := range slices.Sorted(maps.Keys(saved.Outputs)) {
		if !slices.Contains(saved.Outputs[name].Actions, "no-op") {
			p.Outputs = append(p.Outputs, name)
		}
	}

	for _, d := range diagnostics {
		at := slices.IndexFunc(p.Resources, func(r Resource) bool { return r.Address == d.Address })
		if at < 0 || d.Severity != "warning" { // only warnings are listed with their resource
			p.Messages = append(p.Messages, MessageOf(d))
		} else {
			p.Resources[at].addWarning(MessageOf(d))
		}
	}

	p.Resources = slices.DeleteFunc(p.Resources, Resource.hasNothingToShow)
	p.disambiguateNames()
	slices.SortStableFunc(p.Resources, func(a, b Resource) int { return cmp.Compare(a.rank(), b.rank()) })
	return p
}

func newResource(address string, action Action, summary string) Resource {
	return Resource{
		Address: address, Name: address, Action: action, Summary: summary,
		HoldReasons: []string{}, Notes: []string{}, Warnings: []Message{}, Differences: []string{},
	}
}

// Paragraphs returns the text that is printed for a resource, apart from its warnings.
func (r Resource) Paragraphs() (all []string) {
	if r.Summary != "" {
		all = append(all, mask.Plain(r.Summary))
	}
	for _, why := range r.HoldReasons {
		all = append(all, "held: "+why)
	}
	all = append(all, r.Notes...)

	var differences []string
	for _, note := range r.Differences {
		if ignored, isIgnoredKeys := strings.CutPrefix(note, ignoredKeysPrefix); isIgnoredKeys {
			all = append(all, "Ignored in the Compose file: "+oneLine(ignored))
		} else {
			differences = append(differences, note)
		}
	}
	if len(differences) > 0 {
		all = append(all, differencesLine(differences))
	}
	return all
}

// differencesLine returns the differences from Docker in one line or, if they are too long, the command that shows them. That command sets
// HOMELABOPS_REPEAT_NOTES, because the provider otherwise stops showing these notes once they have been applied.
func differencesLine(notes []string) string {
	const longest = 100
	if text := oneLine(strings.Join(notes, " ")); len(text) <= longest {
		return "Differs from Docker: " + text
	}
	return "Differs from Docker. To read how: HOMELABOPS_REPEAT_NOTES=1 homelabops plan --full"
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// hasNothingToShow reports whether the resource has neither a change nor a message.
func (r Resource) hasNothingToShow() bool {
	return r.Action == None && len(r.HoldReasons)+len(r.Notes)+len(r.Warnings)+len(r.Differences) == 0
}

// rank returns the sort key of a resource: deletions first, then risky changes, other changes, and unchanged resources.
func (r Resource) rank() int {
	switch {
	case r.IsDestructive:
		return 0
	case r.isRisky:
		return 1
	case r.Action != None:
		return 2
	}
	return 3
}

// disambiguateNames replaces each name that several resources share with their addresses.
func (p Plan) disambiguateNames() {
	count := map[string]int{}
	for _, r := range p.Resources {
		count[r.Name]++
	}
	for n, r := range p.Resources {
		if count[r.Name] > 1 {
			p.Resources[n].Name = r.Address
		}
	}
}

// NameOf returns the name under which the short form lists the resource with the given address.
func (p Plan) NameOf(address string) string {
	if at := slices.IndexFunc(p.Resources, func(r Resource) bool { return r.Address == address }); at >= 0 {
		return p.Resources[at].Name
	}
	return address
}

// Totals counts the changes, such as "1 to destroy, 2 to update". It is empty if there are none.
func (p Plan) Totals() string {
	count := map[Action]int{}
	for _, r := range p.Resources {
		count[r.Action]++
	}

	var parts []string
	for _, action := range []Action{Destroy, Replace, Forget, Create, Update, Import, Move, Invoke} {
		if count[action] > 0 {
			parts = append(parts, fmt.Sprintf("%d to %s", count[action], action))
		}
	}
	if len(p.Outputs) > 0 {
		parts = append(parts, "outputs that change: "+strings.Join(p.Outputs, ", "))
	}
	return strings.Join(parts, ", ")
}
