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

// A summary names only the first few edits, and no values. So an edit that takes protection away or exposes something gets a warning, with its old
// and its new value.

// risk is such an edit of one argument.
type risk struct {
	title    string
	argument string // its path, in which * stands for each key of a map
	applies  func(before, after tftypes.Value) bool
	exempt   func(before, after tftypes.Value) bool // gets the objects that have the argument; nil for no exemption
	effect   string
	isSecret bool
}

var risks = []risk{
	{title: app.UnprotectedTitle, argument: "backup/to", applies: isRemoved, effect: "No further backups are made"},
	{
		title: app.UnprotectedTitle, argument: "backup/also_to", applies: losesElement, exempt: keepsRepositories,
		effect: "The removed repository gets no further backups",
	},
	{title: app.UnprotectedTitle, argument: "backup/folders", applies: losesElement, effect: "Further backups lack the removed folder"},
	{title: app.UnprotectedTitle, argument: "backup/exclude", applies: gainsElement, exempt: isAdded, effect: "Further backups lack what is added"},
	{title: app.UnprotectedTitle, argument: "backup/drill_every", applies: isRemoved, effect: "No restore is tried any more"},
	{
		title: app.UnprotectedTitle, argument: "rollout/keep_snapshots", applies: falls(argument.DefaultKeepSnapshots),
		effect: "Updates keep only that many restore points, and DELETE the others",
	},
	{title: app.UnprotectedTitle, argument: "rollout/rehearse", applies: ceasesToBe(true), effect: "Updates are no longer tried on a copy first"},
	{title: app.UnprotectedTitle, argument: "health", applies: isRemoved, effect: "Updates no longer have to pass this check"},
	{title: app.UnprotectedTitle, argument: "overrides/*/health", applies: isRemoved, effect: "Updates no longer have to pass this check"},
	{
		title: app.UnprotectedTitle, argument: "volumes/*/retain", applies: becomes(false), exempt: isAdded,
		effect: "A destroy or a replacement deletes the DATA of the volume",
	},

	{title: app.ExposedTitle, argument: "config/security.privileged", applies: isTurnedOn, effect: privileged},
	{title: app.ExposedTitle, argument: "overrides/*/config/security.privileged", applies: isTurnedOn, effect: privileged},

	// Of homelabops_backup.
	{title: app.UnprotectedTitle, argument: "keep", applies: keepsFewer, effect: "The next backup DELETES the earlier ones that this no longer keeps"},
	{title: app.UnprotectedTitle, argument: "check/every", applies: isRemoved, effect: "The repository is no longer checked for damage"},
	{title: app.UnprotectedTitle, argument: "ping_url", applies: isRemoved, effect: "It is no longer told of failures", isSecret: true},
}

const privileged = "Root in the container becomes root on the server"

// WarnOfRisks returns the warnings for the risky edits of a resource that stays.
func (r *Base) WarnOfRisks(req resource.ModifyPlanRequest) diag.Diagnostics {
	if req.State.Raw.IsNull() || req.Plan.Raw.IsNull() {
		return nil
	}

	var warnings app.Warnings
	for _, one := range risks {
		one.visit(nil, strings.Split(one.argument, "/"), req.State.Raw, req.Plan.Raw, &warnings)
	}
	return outcome.Warnings(r.Noun, textOf(req.State.Raw, "name"), warnings)
}

// visit follows the rest of the argument's path in both values.
func (k risk) visit(at, rest []string, before, after tftypes.Value, warnings *app.Warnings) {
	if !after.IsKnown() {
		return
	}
	if len(rest) == 0 {
		if after.IsFullyKnown() && k.applies(before, after) {
			warnings.Addf(k.title, "%s changes from %s to %s. %s.", strings.Join(at, "."), k.show(before), k.show(after), k.effect)
		}
		return
	}

	if len(rest) == 1 && k.exempt != nil && k.exempt(before, after) {
		return
	}

	was, is := attributesOf(before), attributesOf(after)
	keys := rest[:1]
	if rest[0] == "*" {
		keys = slices.Sorted(maps.Keys(is))
	}
	for _, key := range keys {
		k.visit(append(slices.Clip(at), key), rest[1:], was[key], is[key], warnings)
	}
}

func (k risk) show(value tftypes.Value) string {
	isSetting := value.Type() != nil && value.Type().Is(tftypes.Object{})
	switch {
	case value.IsNull():
		return "unset"
	case k.isSecret, isSetting:
		return "set"
	}
	return showValue(value)
}

// showValue writes a value as a configuration has it.
func showValue(value tftypes.Value) string {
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
			parts = append(parts, showValue(element))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	}

	entries := attributesOf(value)
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		parts = append(parts, key+" = "+showValue(entries[key]))
	}
	return "{ " + strings.Join(parts, ", ") + " }"
}

func elementsOf(list tftypes.Value) (all []tftypes.Value) {
	if !list.IsNull() {
		_ = list.As(&all) // it stays empty if the list is unknown
	}
	return slices.Clip(all)
}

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

// isTurnedOn is for a setting of Incus, which has several words for true.
func isTurnedOn(before, after tftypes.Value) bool {
	isOn := func(value tftypes.Value) bool {
		var text string
		return !value.IsNull() && value.As(&text) == nil && app.IsTrue(text)
	}
	return !isOn(before) && isOn(after)
}

// keepsRepositories reports whether each repository that has left also_to has become that of the argument to.
func keepsRepositories(before, after tftypes.Value) bool {
	was, is := attributesOf(before), attributesOf(after)
	if is["to"].IsNull() {
		return false
	}
	now := append(elementsOf(is["also_to"]), is["to"])
	return !slices.ContainsFunc(elementsOf(was["also_to"]), func(name tftypes.Value) bool { return !slices.ContainsFunc(now, name.Equal) })
}

func losesElement(before, after tftypes.Value) bool {
	return slices.ContainsFunc(elementsOf(before), func(element tftypes.Value) bool { return !slices.ContainsFunc(elementsOf(after), element.Equal) })
}

func gainsElement(before, after tftypes.Value) bool { return losesElement(after, before) }

func falls(unset int64) func(before, after tftypes.Value) bool {
	return func(before, after tftypes.Value) bool { return numberOf(after, unset) < numberOf(before, unset) }
}

func becomes[T comparable](risky T) func(before, after tftypes.Value) bool {
	has := func(value tftypes.Value) bool {
		var found T
		return !value.IsNull() && value.As(&found) == nil && found == risky
	}
	return func(before, after tftypes.Value) bool { return !has(before) && has(after) }
}

func ceasesToBe[T comparable](safe T) func(before, after tftypes.Value) bool {
	return func(before, after tftypes.Value) bool { return becomes(safe)(after, before) }
}

// keepsFewer is for a policy of retention. Without one, all backups are kept.
func keepsFewer(before, after tftypes.Value) bool {
	was, is := attributesOf(before), attributesOf(after)
	if len(is) == 0 {
		return false
	}
	for period, count := range was {
		if numberOf(is[period], 0) < numberOf(count, 0) {
			return true
		}
	}
	return len(was) == 0
}
