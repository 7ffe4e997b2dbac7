package workload

import (
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
)

// This file warns about edits that remove a protection or expose something, such as turning off backups. The summary of a plan names only the first few
// edits and no values, so each such edit gets a warning with its old and its new value.

// risk describes one kind of risky edit of an argument.
type risk struct {
	title    string                                 // the title of the warning
	argument string                                 // the path of the argument, separated by "/"; "*" matches each key of a map
	isRisky  func(before, after tftypes.Value) bool // reports whether a change of the argument's value is risky
	isExempt func(before, after tftypes.Value) bool // optional; true suppresses the warning; it gets the objects that contain the argument
	effect   string                                 // the consequence, as a sentence of the warning
	isSecret bool                                   // the warning must not show the value
}

var risks = []risk{
	{title: app.UnprotectedTitle, argument: "backup/to", isRisky: isRemoved, effect: "No further backups are made"},
	{
		title: app.UnprotectedTitle, argument: "backup/also_to", isRisky: losesElement, isExempt: keepsRepositories,
		effect: "The removed repository gets no further backups",
	},
	{title: app.UnprotectedTitle, argument: "backup/folders", isRisky: losesElement, effect: "Further backups lack the removed folder"},
	{title: app.UnprotectedTitle, argument: "backup/exclude", isRisky: gainsElement, isExempt: isAdded, effect: "Further backups lack what is added"},
	{title: app.UnprotectedTitle, argument: "backup/drill_every", isRisky: isRemoved, effect: "No restore is tried any more"},
	{
		title: app.UnprotectedTitle, argument: "rollout/keep_snapshots", isRisky: decreases(argument.DefaultKeepSnapshots),
		effect: "Updates keep only that many restore points, and DELETE the others",
	},
	{title: app.UnprotectedTitle, argument: "rollout/rehearse", isRisky: ceasesToBe(true), effect: "Updates are no longer tried on a copy first"},
	{title: app.UnprotectedTitle, argument: "health", isRisky: isRemoved, effect: "Updates no longer have to pass this check"},
	{title: app.UnprotectedTitle, argument: "overrides/*/health", isRisky: isRemoved, effect: "Updates no longer have to pass this check"},
	{
		title: app.UnprotectedTitle, argument: "volumes/*/retain", isRisky: becomes(false), isExempt: isAdded,
		effect: "A destroy or a replacement deletes the DATA of the volume",
	},

	{title: app.ExposedTitle, argument: "config/security.privileged", isRisky: isTurnedOn, effect: privilegedEffect},
	{title: app.ExposedTitle, argument: "overrides/*/config/security.privileged", isRisky: isTurnedOn, effect: privilegedEffect},

	// Arguments of homelabops_backup.
	{title: app.UnprotectedTitle, argument: "keep", isRisky: keepsFewer, effect: "The next backup DELETES the earlier ones that this no longer keeps"},
	{title: app.UnprotectedTitle, argument: "check/every", isRisky: isRemoved, effect: "The repository is no longer checked for damage"},
	{title: app.UnprotectedTitle, argument: "ping_url", isRisky: isRemoved, effect: "It is no longer told of failures", isSecret: true},
}

const privilegedEffect = "Root in the container becomes root on the server"

// WarnOfRisks returns a warning for each risky edit in a plan. It returns nothing for a creation or a destroy.
func (r *Base) WarnOfRisks(req resource.ModifyPlanRequest) diag.Diagnostics {
	if req.State.Raw.IsNull() || req.Plan.Raw.IsNull() {
		return nil
	}

	var warnings app.Warnings
	for _, one := range risks {
		one.check(nil, strings.Split(one.argument, "/"), req.State.Raw, req.Plan.Raw, &warnings)
	}
	return outcome.Warnings(r.Noun, stringAttribute(req.State.Raw, "name"), warnings)
}

// check descends along the argument's path in the old and the new value, and adds a warning if the risk applies at its end. visited is the part of the
// path that leads to before and after, and rest is the remainder.
func (k risk) check(visited, rest []string, before, after tftypes.Value, warnings *app.Warnings) {
	if !after.IsKnown() {
		return
	}
	if len(rest) == 0 {
		if after.IsFullyKnown() && k.isRisky(before, after) {
			warnings.Addf(k.title, "%s changes from %s to %s. %s.", strings.Join(visited, "."), k.format(before), k.format(after), k.effect)
		}
		return
	}

	if len(rest) == 1 && k.isExempt != nil && k.isExempt(before, after) {
		return
	}

	oldFields, newFields := attributesOf(before), attributesOf(after)
	keys := rest[:1]
	if rest[0] == "*" {
		keys = slices.AppendSeq(slices.Collect(maps.Keys(oldFields)), maps.Keys(newFields)) // a removed entry loses its settings too
		slices.Sort(keys)
		keys = slices.Compact(keys)
	}
	for _, key := range keys {
		k.check(append(slices.Clip(visited), key), rest[1:], oldFields[key], newFields[key], warnings)
	}
}

// format returns a value as the warning shows it. Secrets and objects appear only as "set".
func (k risk) format(value tftypes.Value) string {
	isObject := value.Type() != nil && value.Type().Is(tftypes.Object{})
	switch {
	case value.IsNull():
		return "unset"
	case k.isSecret, isObject:
		return "set"
	}
	return formatValue(value)
}

// formatValue formats a value in the syntax of a Terraform configuration.
func formatValue(value tftypes.Value) string {
	var (
		text   string
		flag   bool
		number big.Float
		parts  []string
	)
	switch {
	case value.As(&text) == nil:
		return fmt.Sprintf("%q", text)
	case value.As(&flag) == nil:
		return fmt.Sprint(flag)
	case value.As(&number) == nil:
		return number.String()
	case value.Type().Is(tftypes.List{}):
		for _, element := range elementsOf(value) {
			parts = append(parts, formatValue(element))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	}

	entries := attributesOf(value)
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		parts = append(parts, key+" = "+formatValue(entries[key]))
	}
	return "{ " + strings.Join(parts, ", ") + " }"
}

func elementsOf(list tftypes.Value) (all []tftypes.Value) {
	if !list.IsNull() {
		_ = list.As(&all) // the result stays empty if the list is unknown
	}
	return slices.Clip(all)
}

// numberOf returns value as an integer, or unset if value is null or not a known number.
func numberOf(value tftypes.Value, unset int64) int64 {
	var number big.Float
	if value.IsNull() || value.As(&number) != nil {
		return unset
	}
	whole, _ := number.Int64()
	return whole
}

func isRemoved(before, after tftypes.Value) bool { return !before.IsNull() && after.IsNull() }

func isAdded(before, after tftypes.Value) bool { return isRemoved(after, before) }

// isTurnedOn reports whether an Incus setting changes to true. Incus accepts several spellings of true.
func isTurnedOn(before, after tftypes.Value) bool {
	isOn := func(value tftypes.Value) bool {
		var text string
		return !value.IsNull() && value.As(&text) == nil && app.IsTrue(text)
	}
	return !isOn(before) && isOn(after)
}

// keepsRepositories reports whether each repository in the old backup.also_to still gets backups, through either also_to or to.
func keepsRepositories(before, after tftypes.Value) bool {
	oldFields, newFields := attributesOf(before), attributesOf(after)
	if newFields["to"].IsNull() {
		return false
	}
	now := append(elementsOf(newFields["also_to"]), newFields["to"])
	isDropped := func(name tftypes.Value) bool { return !slices.ContainsFunc(now, name.Equal) }
	return !slices.ContainsFunc(elementsOf(oldFields["also_to"]), isDropped)
}

// losesElement reports whether the list before has an element that the list after lacks.
func losesElement(before, after tftypes.Value) bool {
	return slices.ContainsFunc(elementsOf(before), func(element tftypes.Value) bool { return !slices.ContainsFunc(elementsOf(after), element.Equal) })
}

func gainsElement(before, after tftypes.Value) bool { return losesElement(after, before) }

// decreases returns a test for a number that gets smaller. unset is the argument's default value.
func decreases(unset int64) func(before, after tftypes.Value) bool {
	return func(before, after tftypes.Value) bool { return numberOf(after, unset) < numberOf(before, unset) }
}

// becomes returns a test for a value that changes to risky.
func becomes[T comparable](risky T) func(before, after tftypes.Value) bool {
	has := func(value tftypes.Value) bool {
		var found T
		return !value.IsNull() && value.As(&found) == nil && found == risky
	}
	return func(before, after tftypes.Value) bool { return !has(before) && has(after) }
}

// ceasesToBe returns a test for a value that changes from safe to anything else.
func ceasesToBe[T comparable](safe T) func(before, after tftypes.Value) bool {
	return func(before, after tftypes.Value) bool { return becomes(safe)(after, before) } // becomes, with time reversed
}

// keepsFewer reports whether a new retention policy keeps fewer backups for any period. Without a policy all backups are kept, so adding a policy counts
// too.
func keepsFewer(before, after tftypes.Value) bool {
	oldPolicy, newPolicy := attributesOf(before), attributesOf(after)
	if len(newPolicy) == 0 {
		return false
	}
	for period, count := range oldPolicy {
		if numberOf(newPolicy[period], 0) < numberOf(count, 0) {
			return true
		}
	}
	return len(oldPolicy) == 0
}
