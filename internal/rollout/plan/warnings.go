package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Warning is a message to the user that doesn't make the run fail.
type Warning struct {
	Title   string // the same for all warnings of a kind
	Text    string
	Kind    inventory.NoticeKind
	OfImage bool // see inventory.Problem

	UnlessRolledBack bool // it is about a change that a rollback undoes
}

func (w Warning) String() string { return w.Title + ": " + w.Text }

// udpAdvice is keyed by whether stable_name would change the App's strategy to Recreate.
var udpAdvice = map[bool]string{
	true:  "To keep such clients, set stable_name = true. The strategy is then recreate, which keeps the address.",
	false: "Restart such clients after the update.",
}

// Warnings returns warnings about replicas that are skipped because their node is offline, about candidates that keep the secrets of an
// earlier apply, and about UDP clients that the update cuts off.
func (p Plan) Warnings() []Warning {
	all := slices.Clone(p.staying)
	// The kernel keeps sending a client's packets to the address that it first chose, and Incus 7.0 has no way to reset that.
	if p.udp && p.Has(Replace) && !p.StableNames {
		all = append(all, Warning{Title: "UDP clients are cut off", Text: "the new instances get new addresses. A UDP client that keeps its socket " +
			"gets no more answers, until it opens a new socket or is silent for two minutes. " + udpAdvice[p.Class.Atomic()]})
	}
	for _, t := range p.Tasks {
		for _, w := range p.Rendered[t.Replica.Key].leftFiles() {
			if !slices.Contains(all, w) { // most replicas have the same files
				all = append(all, w)
			}
		}
		if t.Kept {
			all = append(all, Warning{Title: "Secrets kept", Text: fmt.Sprintf("instance %s was created by an earlier apply that did not finish, "+
				"and still has the secrets from that apply. If the secrets have changed since, increase secrets_wo_version.", t.Candidate.Name)})
		}
		if t.Action != Skip {
			continue
		}
		who := fmt.Sprintf("replica %q", t.Replica.Key)
		if len(p.Tasks) == 1 {
			who = "the instance"
		}
		all = append(all, Warning{Title: "Replica skipped", Text: fmt.Sprintf("%s is skipped: %s. Apply again when the node is online.", who, t.Reasons[0])})
	}
	return all
}

// ManualChanges returns warnings that the plan will undo changes made outside Terraform.
func (p Plan) ManualChanges() []Warning {
	const title = "Manual changes"
	var all []Warning
	for _, t := range p.Tasks {
		if t.Current == nil || t.Action != Replace && t.Action != Update && t.Action != Start {
			continue
		}
		if t.Current.Interrupted {
			all = append(all, Warning{Title: "Interrupted update", Text: fmt.Sprintf("%s: an apply has not ended. This one resets what differs: %s.",
				t.Current.Name, strings.Join(t.Current.Drift, ", "))})
		} else if len(t.Current.Drift) > 0 {
			all = append(all, Warning{Title: title, Text: fmt.Sprintf("%s: changes outside Terraform will be reset: %s.",
				t.Current.Name, strings.Join(t.Current.Drift, ", "))})
		}
		if lost := p.Rendered[t.Replica.Key].without(t.Current.Added); t.Action == Replace && len(lost) > 0 {
			all = append(all, Warning{Title: title, Text: fmt.Sprintf("%s has settings that were added outside Terraform: %s. "+
				"This update removes them unless you add them to the configuration.", t.Current.Name, strings.Join(lost, ", "))})
		}
	}
	return all
}
