package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
)

// This file builds the one-line summary of an update that users see in Terraform's plan.

// maxListed is the maximum number of items in a list within a summary.
const maxListed = 6

// WithDowntime is the placeholder in a summary for the duration of the downtime. An estimate needs requests to the server, which this package
// doesn't send.
const WithDowntime = "with downtime"

// Summary describes the update in one line, such as "1.28.0 → 1.28.1 (patch), blue-green, no downtime; changed: image". edits lists the names of the
// arguments that the user has changed.
func (p Plan) Summary(edits []string) string {
	change, _ := version.Classify(p.Versions, p.From, p.To) // p.Change is not computed for an update in place
	versions := VersionText(p.From, p.To, change)

	downtime := "no downtime"
	switch {
	case p.Downtime != "":
		downtime = WithDowntime
	case p.Strategy == Switchover:
		downtime = "writes pause for a few seconds"
	case p.votesTwice && p.Has(Replace): // a new cluster member briefly shares a node with the member that it replaces
		downtime = "no downtime unless a node fails while an old and a new member both vote on it"
	case p.floats && p.Has(Replace): // the App has a floating (VRRP) address, which one instance holds at a time
		downtime = "open connections break when the address moves"
	}
	return fmt.Sprintf("%s, %s, %s", versions, p.describeMethod(), downtime) + CauseText(edits, p.ReasonsBeside(edits))
}

// describeMethod names the strategy and the replicas that are added or removed. It omits the strategy if the plan only adds or removes replicas.
func (p Plan) describeMethod() string {
	if p.ReplacesCluster() {
		return "new cluster"
	}

	var parts []string
	if p.Has(Replace, Update) || !p.Has(Create, Remove) {
		parts = append(parts, string(p.Strategy))
	}
	for _, a := range []struct {
		action Action
		verb   string
	}{{Create, "add"}, {Remove, "remove"}} {
		var keys []string
		for _, t := range p.Tasks {
			if t.Action == a.action {
				keys = append(keys, t.Replica.Key)
			}
		}
		if len(keys) > 0 {
			parts = append(parts, a.verb+" replica "+ShortList(keys))
		}
	}
	return strings.Join(parts, ", ")
}

// FollowsEdit reports whether the plan changes an existing instance because the user changed its configuration. Task.edits counts the
// task's reasons that are such changes.
func (p Plan) FollowsEdit() bool {
	return slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.edits > 0 })
}

// ReasonsBeside returns the distinct reasons for the plan's tasks. If edits, the list of changed arguments, is not empty, it leaves out the reasons
// that only say that the configuration changed.
func (p Plan) ReasonsBeside(edits []string) (all []string) {
	for _, t := range p.Tasks {
		if len(edits) > 0 {
			t.Reasons = t.Reasons[t.edits:] // the first t.edits reasons are configuration changes
		}
		for _, reason := range t.Reasons {
			if !slices.Contains(all, reason) {
				all = append(all, reason)
			}
		}
	}
	return all
}

// VersionText describes a change of version, such as "1.28.0 → 1.28.1 (patch)". from and to are empty if unknown.
func VersionText(from, to string, change version.Change) string {
	switch {
	case from != to && change == version.Unknown:
		return fmt.Sprintf("%s → %s (unknown change)", cmp.Or(from, "unknown"), cmp.Or(to, "unknown"))
	case from != to:
		return fmt.Sprintf("%s → %s (%s)", cmp.Or(from, "unknown"), cmp.Or(to, "unknown"), change)
	case to == "":
		return "version unknown"
	}
	return to + " (same version)"
}

// CauseText returns the last part of a summary, which lists the changed arguments and other reasons. It includes the leading separator.
func CauseText(edits, reasons []string) (text string) {
	if len(edits) > 0 {
		text += "; changed: " + ShortList(edits)
	}
	if len(reasons) > 0 {
		text += "; " + ShortList(reasons)
	}
	return text
}

// ShortList joins names with commas. It shortens a long list to the first few names, followed by "and N more".
func ShortList(names []string) string {
	if len(names) <= maxListed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
}
