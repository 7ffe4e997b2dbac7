// Package brief makes the short form of a saved plan. The provider says what a change does, in its attributes and warnings, and this package
// only arranges that. Of the other values in the plan, it takes only names and ports, so it shows no secret.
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

// Plan is the short form. Its JSON is the output of `homelabops plan`.
type Plan struct {
	Resources []Resource `json:"resources"` // those that delete something come first
	Outputs   []string   `json:"outputs"`   // the names of those that change
	Messages  []Message  `json:"messages"`  // the errors, and the warnings that belong to no resource
}

// Resource is one that changes, or has a warning.
type Resource struct {
	Address  string    `json:"address"`
	Name     string    `json:"name"` // the address, unless a name is clear
	Action   Action    `json:"action"`
	Summary  string    `json:"summary"`
	Downtime string    `json:"downtime"` // such as "about 14s"; empty if there is none, or no estimate
	Deletes  bool      `json:"deletes"`  // the resource, a part of it, or data
	Held     []string  `json:"held"`     // why builds of its tags are not installed
	Notes    []string  `json:"notes"`    // what needs no action
	Warnings []Message `json:"warnings"`
	// Differences has the notes on differences from Docker.
	Differences []string `json:"differences"`

	isRisky bool // it takes protection away, or exposes something
}

// Action says what Terraform does with a resource.
type Action string

// The actions. A resource that is imported or moved, and also changes, has the action of that change.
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
	Place    string `json:"place"` // a resource, or a file and a line
	Title    string `json:"title"`
	Text     string `json:"text"`
}

// Of returns the short form of a saved plan, with the diagnostics of the command that has saved it.
func Of(saved terraform.Shown, diagnostics []terraform.Diagnostic) Plan {
	p := Plan{Resources: []Resource{}, Outputs: []string{}, Messages: []Message{}}
	for _, c := range saved.Changes {
		if c.Mode == "managed" {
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
		if at < 0 || d.Severity != "warning" {
			p.Messages = append(p.Messages, MessageOf(d))
		} else {
			p.Resources[at].addWarning(MessageOf(d))
		}
	}

	p.Resources = slices.DeleteFunc(p.Resources, Resource.isQuiet)
	p.avoidNamesakes()
	slices.SortStableFunc(p.Resources, func(a, b Resource) int { return cmp.Compare(a.rank(), b.rank()) })
	return p
}

func newResource(address string, action Action, summary string) Resource {
	return Resource{
		Address: address, Name: address, Action: action, Summary: summary,
		Held: []string{}, Notes: []string{}, Warnings: []Message{}, Differences: []string{},
	}
}

// Paragraphs returns what the short plan prints about a resource, apart from its warnings.
func (r Resource) Paragraphs() (all []string) {
	if r.Summary != "" {
		all = append(all, mask.Plain(r.Summary))
	}
	for _, why := range r.Held {
		all = append(all, "held: "+why)
	}
	all = append(all, r.Notes...)

	var differences []string
	for _, note := range r.Differences {
		if ignored, is := strings.CutPrefix(note, withoutEffect); is {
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

// differencesLine says how to read the notes if they don't fit. The provider leaves them out of later plans.
func differencesLine(notes []string) string {
	const longest = 100
	if text := oneLine(strings.Join(notes, " ")); len(text) <= longest {
		return "Differs from Docker: " + text
	}
	return "Differs from Docker. To read how: HOMELABOPS_REPEAT_NOTES=1 homelabops plan --full"
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func (r Resource) isQuiet() bool {
	return r.Action == None && len(r.Held)+len(r.Notes)+len(r.Warnings)+len(r.Differences) == 0
}

func (r Resource) rank() int {
	switch {
	case r.Deletes:
		return 0
	case r.isRisky:
		return 1
	case r.Action != None:
		return 2
	}
	return 3
}

func (p Plan) avoidNamesakes() {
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

// NameOf returns what the short form calls a resource.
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
