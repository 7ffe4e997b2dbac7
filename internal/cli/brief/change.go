package brief

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// change is the plan of one resource.
type change struct {
	terraform.ResourceChange
	before, after terraform.Object
}

func describe(planned terraform.ResourceChange) Resource {
	c := change{planned, terraform.AsObject(planned.Change.Before), terraform.AsObject(planned.Change.After)}
	r := newResource(c.Address, c.action(), "")
	r.Deletes = r.Action == Destroy || r.Action == Replace || c.losesPart()
	if name := c.name(); name != "" && r.Action != Destroy && r.Action != Replace { // these are worth their whole address
		r.Name = name
	}

	var parts []string
	if c.Change.Importing != nil {
		parts = append(parts, "import")
	}
	if c.Previous != "" {
		parts = append(parts, "move from "+c.Previous)
	}
	if text := c.summary(r.Action); text != "" {
		parts = append(parts, text)
	}
	r.Summary = strings.Join(append(parts, c.portChanges()...), "; ")
	return r
}

func (c change) action() Action {
	has := func(action string) bool { return slices.Contains(c.Change.Actions, action) }
	switch {
	case has("create") && len(c.Change.Actions) > 1:
		return Replace
	case has("delete"):
		return Destroy
	case has("forget"):
		return Forget
	case has("create"):
		return Create
	case !has("no-op"): // also an action of a later Terraform
		return Update
	case c.Change.Importing != nil:
		return Import
	case c.Previous != "":
		return Move
	}
	return None
}

func (c change) isSecret(attribute string) bool {
	return terraform.IsMarked(c.Change.BeforeSensitive, attribute) || terraform.IsMarked(c.Change.AfterSensitive, attribute)
}

func (c change) name() string {
	if !c.IsOurs() || c.isSecret("name") {
		return ""
	}
	return c.after.Text("name")
}

func (c change) summary(action Action) string {
	switch action {
	case Destroy:
		return c.destruction()
	case Replace:
		return c.replacement()
	case Forget:
		return "remove from the state, and leave as it is"
	case Create:
		return cmp.Or(c.ownSummary(), "create")
	case Update:
		return cmp.Or(c.ownSummary(), c.edits())
	case Import, Move, Invoke, None:
	}
	return ""
}

func (c change) destruction() string {
	if c.Deposed != "" {
		return "DESTROY the old object of an earlier replacement" + c.effectsOfDestroy()
	}
	return "DESTROY" + c.subject() + c.effectsOfDestroy()
}

func (c change) replacement() string {
	text := "REPLACE" + c.subject() + c.whyReplaced()
	if effects := c.effectsOfDestroy(); effects != "" {
		text += "; down until it is created again, without a restore point or a rollback" + effects
	}
	return text
}

// ownSummary returns rollout_plan.summary, if that is about this change.
func (c change) ownSummary() string {
	isNew := c.after.Child("rollout_plan").Text("summary") != c.before.Child("rollout_plan").Text("summary")
	if !c.IsOurs() || !isNew || c.isSecret("rollout_plan") {
		return ""
	}

	return c.after.Summary()
}

// edits names the attributes that change.
func (c change) edits() string {
	var known, unknown []string
	names := slices.Concat(slices.Collect(maps.Keys(c.before)), slices.Collect(maps.Keys(c.after)))
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if terraform.IsMarked(c.Change.Unknown, name) {
			unknown = append(unknown, name)
		} else if !reflect.DeepEqual(c.before[name], c.after[name]) {
			known = append(known, name)
		}
	}

	text := "update" + plan.CauseText(known, nil)
	if len(unknown) > 0 {
		text += "; known after apply: " + plan.ShortList(unknown)
	}
	return text
}

func (c change) whyReplaced() string {
	var names []string
	for _, path := range c.Change.ReplacePaths {
		if len(path) > 0 {
			name, _ := path[0].(string)
			names = append(names, name)
		}
	}

	switch {
	case len(names) > 0:
		return ", because of " + plan.ShortList(slices.Compact(names))
	case c.Reason == "replace_because_tainted":
		return ", because it is tainted"
	case c.Reason == "replace_by_triggers":
		return ", because of replace_triggered_by"
	}
	return ""
}

// effectsOfDestroy returns what the provider has recorded in on_destroy.
func (c change) effectsOfDestroy() string {
	text := c.before.Text("on_destroy")
	switch _, hasAttribute := c.before["on_destroy"]; {
	case !c.IsOurs() || !hasAttribute:
		return ""
	case text == "" || c.isSecret("on_destroy"):
		return "; may delete DATA. Plan with a refresh to see which"
	}
	return "; " + text
}

// subject names a resource as the server knows it, because its address may be the same in each workspace.
func (c change) subject() string {
	if name := c.before.Text("name"); c.IsOurs() && name != "" && !c.isSecret("name") {
		return fmt.Sprintf(" %s %q", strings.TrimPrefix(c.Type, "homelabops_"), name)
	}
	return ""
}

// portChanges names the ports of the server that a change opens and closes.
func (c change) portChanges() (parts []string) {
	attribute := "endpoints"
	if _, isKnown := c.after[attribute].([]any); !isKnown || terraform.IsMarked(c.Change.Unknown, attribute) {
		attribute = "ports"
	}
	if !c.IsOurs() || c.after == nil {
		return nil
	}
	isStackWithUnknownPorts := c.Type == "homelabops_stack" && terraform.IsMarked(c.Change.Unknown, "endpoints")
	if isStackWithUnknownPorts || terraform.IsMarked(c.Change.Unknown, attribute) {
		return []string{"its published ports are known only after apply"}
	}

	before, after := c.before.Texts(attribute), c.after.Texts(attribute)
	add := func(verb string, ports, others []string) {
		ports = slices.DeleteFunc(slices.Clone(ports), func(port string) bool { return slices.Contains(others, port) })
		if len(ports) > 0 && c.isSecret(attribute) {
			ports = []string{"a port"}
		}
		if len(ports) > 0 {
			parts = append(parts, verb+" "+strings.Join(ports, ", "))
		}
	}
	add("publishes", after, before)
	add("closes", before, after)
	return parts
}

// losesPart reports whether an update removes a service, a replica or a volume.
func (c change) losesPart() bool {
	return c.IsOurs() && slices.ContainsFunc([]string{"services", "instances", "volumes"}, func(attribute string) bool {
		isUnknown, _ := terraform.AsObject(c.Change.Unknown)[attribute].(bool)
		return c.after != nil && !isUnknown && len(Missing(c.before.Child(attribute), c.after.Child(attribute))) > 0
	})
}

// Missing returns the keys that a map has lost.
func Missing(before, after terraform.Object) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(before)), func(key string) bool {
		_, stays := after[key]
		return stays
	})
}
