package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
)

// maxNamed is how many edits or reasons a line names.
const maxNamed = 6

// WithDowntime stands in a summary in place of a duration, which only the server can tell.
const WithDowntime = "with downtime"

// Summary says in one line what an update is, such as "1.28.0 → 1.28.1 (patch), blue-green, no downtime; changed: image".
// edits names the arguments that have changed.
func (p Plan) Summary(edits []string) string {
	change, _ := version.Classify(p.Versions, p.From, p.To) // p.Change ignores an update in place
	versions := VersionText(p.From, p.To, change)

	downtime := "no downtime"
	switch {
	case p.Downtime != "":
		downtime = WithDowntime
	case p.Strategy == Switchover:
		downtime = "writes pause for a few seconds"
	case p.votesTwice && p.Has(Replace):
		downtime = "no downtime unless a node fails while an old and a new member both vote on it"
	case p.floats && p.Has(Replace):
		downtime = "open connections break when the address moves"
	}
	return fmt.Sprintf("%s, %s, %s", versions, p.method(), downtime) + CauseText(edits, p.ReasonsBeside(edits))
}

// method names the strategy, and the replicas that come and go. A strategy says nothing about a plan that has only those.
func (p Plan) method() string {
	if p.Reforms() {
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

// FollowsEdit reports whether an existing instance changes because its configuration has.
func (p Plan) FollowsEdit() bool {
	return slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.edits > 0 })
}

// ReasonsBeside returns the reasons for the plan that the names of some edits don't tell.
func (p Plan) ReasonsBeside(edits []string) (all []string) {
	for _, t := range p.Tasks {
		if len(edits) > 0 {
			t.Reasons = t.Reasons[t.edits:]
		}
		for _, reason := range t.Reasons {
			if !slices.Contains(all, reason) {
				all = append(all, reason)
			}
		}
	}
	return all
}

// VersionText describes a change of version, such as "1.28.0 → 1.28.1 (patch)". An unknown version is empty.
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

// CauseText returns the end of a summary, with its separator.
func CauseText(edits, reasons []string) (text string) {
	if len(edits) > 0 {
		text += "; changed: " + ShortList(edits)
	}
	if len(reasons) > 0 {
		text += "; " + ShortList(reasons)
	}
	return text
}

// ShortList joins the first names, and counts the others.
func ShortList(names []string) string {
	if len(names) <= maxNamed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
}
