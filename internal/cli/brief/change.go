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

// This file writes the one-line summary of a resource's planned change.

// change is the planned change of one resource, with its attributes before and after.
type change struct {
	terraform.ResourceChange
	before, after terraform.Object
}

// describe returns the short form of a planned change, without its warnings.
func describe(planned terraform.ResourceChange) Resource {
	c := change{planned, terraform.AsObject(planned.Change.Before), terraform.AsObject(planned.Change.After)}
	r := newResource(c.Address, c.action(), "") // the summary is set below
	r.IsDestructive = r.Action == Destroy || r.Action == Replace || c.removesPart()
	if name := c.name(); name != "" && r.Action != Destroy && r.Action != Replace { // destructive changes show the full address
		r.Name = name
	}

	var parts []string
	if c.Change.Importing != nil {
		parts = append(parts, "import")
	}
	if c.PreviousAddress != "" {
		parts = append(parts, "move from "+c.PreviousAddress)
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
	case has("create") && len(c.Change.Actions) > 1: // Terraform lists a replacement as a creation plus a second action
		return Replace
	case has("delete"):
		return Destroy
	case has("forget"):
		return Forget
	case has("create"):
		return Create
	case !has("no-op"): // "update", or an action that a later Terraform version introduces
		return Update
	case c.Change.Importing != nil:
		return Import
	case c.PreviousAddress != "":
		return Move
	}
	return None
}

func (c change) isSensitive(attribute string) bool {
	return terraform.IsMarked(c.Change.BeforeSensitive, attribute) || terraform.IsMarked(c.Change.AfterSensitive, attribute)
}

// name returns the planned name argument of one of this provider's resources, or "" if there is none that may be shown.
func (c change) name() string {
	if !c.IsOurs() || c.isSensitive("name") {
		return ""
	}
	return c.after.Text("name")
}

func (c change) summary(action Action) string {
	switch action {
	case Destroy:
		return c.describeDestroy()
	case Replace:
		return c.describeReplace()
	case Forget:
		return "remove from the state, and leave as it is"
	case Create:
		return cmp.Or(c.providerSummary(), "create")
	case Update:
		return cmp.Or(c.providerSummary(), c.changedAttributes())
	case Import, Move, Invoke, None:
	}
	return ""
}

func (c change) describeDestroy() string {
	if c.Deposed != "" {
		return "DESTROY the old object of an earlier replacement" + c.effectsOfDestroy()
	}
	return "DESTROY" + c.typeAndName() + c.effectsOfDestroy()
}

func (c change) describeReplace() string {
	text := "REPLACE" + c.typeAndName() + c.whyReplaced()
	if effects := c.effectsOfDestroy(); effects != "" {
		text += "; down until it is created again, without a restore point or a rollback" + effects
	}
	return text
}

// providerSummary returns the provider's own description of the change, rollout_plan.summary. It returns "" if that attribute is sensitive, or is
// unchanged and therefore describes the previous apply.
func (c change) providerSummary() string {
	isNew := c.after.Child("rollout_plan").Text("summary") != c.before.Child("rollout_plan").Text("summary")
	if !c.IsOurs() || !isNew || c.isSensitive("rollout_plan") {
		return ""
	}

	return c.after.RolloutSummary()
}

// changedAttributes describes an update by listing the attributes that change.
func (c change) changedAttributes() string {
	var known, unknown []string
	names := slices.Concat(slices.Collect(maps.Keys(c.before)), slices.Collect(maps.Keys(c.after)))
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if terraform.IsMarked(c.Change.Unknown, name) {
			unknown = append(unknown, name)
		} else if !reflect.DeepEqual(c.before[name], c.after[name]) {
			known = append(known, name)
		}
	}

	text := "update" + plan.CauseText(known, nil) // appends "; changed: " and the names, if there are any
	if len(unknown) > 0 {
		text += "; known after apply: " + plan.ShortList(unknown)
	}
	return text
}

// whyReplaced returns a suffix for the summary that gives Terraform's reason for a replacement, or "" if there is none to show.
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

// effectsOfDestroy returns a suffix for the summary that says what destroying the resource does to its data. The provider records that text in the
// on_destroy attribute.
func (c change) effectsOfDestroy() string {
	text := c.before.Text("on_destroy")
	switch _, hasAttribute := c.before["on_destroy"]; {
	case !c.IsOurs() || !hasAttribute:
		return ""
	case text == "" || c.isSensitive("on_destroy"):
		return "; may delete DATA. Plan with a refresh to see which"
	}
	return "; " + text
}

// typeAndName returns the resource's type and its name on the server, with a leading space. The address alone is ambiguous, because it may be the
// same in every workspace.
func (c change) typeAndName() string {
	if name := c.before.Text("name"); c.IsOurs() && name != "" && !c.isSensitive("name") {
		return fmt.Sprintf(" %s %q", strings.TrimPrefix(c.Type, "homelabops_"), name)
	}
	return ""
}

// portChanges describes the server ports that the change publishes and closes.
func (c change) portChanges() (parts []string) {
	// Compare the computed endpoints if they are known, and the ports argument otherwise.
	attribute := "endpoints"
	if _, isKnown := c.after[attribute].([]any); !isKnown || terraform.IsMarked(c.Change.Unknown, attribute) {
		attribute = "ports"
	}
	if isDestroyed := c.after == nil; !c.IsOurs() || isDestroyed {
		return nil
	}

	// A stack's ports are in its Compose files, so it has no ports argument to fall back on.
	isStackWithUnknownPorts := c.Type == "homelabops_stack" && terraform.IsMarked(c.Change.Unknown, "endpoints")
	if isStackWithUnknownPorts || terraform.IsMarked(c.Change.Unknown, attribute) {
		return []string{"its published ports are known only after apply"}
	}

	before, after := c.before.Texts(attribute), c.after.Texts(attribute)
	// add appends a phrase for the set difference ports minus others. If the attribute is sensitive, the phrase doesn't name the ports.
	add := func(verb string, ports, others []string) {
		ports = slices.DeleteFunc(slices.Clone(ports), func(port string) bool { return slices.Contains(others, port) })
		if len(ports) > 0 && c.isSensitive(attribute) {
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

// removesPart reports whether an update removes a service, a replica or a volume.
func (c change) removesPart() bool {
	return c.IsOurs() && slices.ContainsFunc([]string{"services", "instances", "volumes"}, func(attribute string) bool {
		isUnknown, _ := terraform.AsObject(c.Change.Unknown)[attribute].(bool)
		return c.after != nil && !isUnknown && len(RemovedKeys(c.before.Child(attribute), c.after.Child(attribute))) > 0
	})
}

// RemovedKeys returns the sorted keys that are in before but not in after.
func RemovedKeys(before, after terraform.Object) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(before)), func(key string) bool {
		_, stays := after[key]
		return stays
	})
}
