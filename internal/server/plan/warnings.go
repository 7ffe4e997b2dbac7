package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// udpAdvice is keyed by whether the App is updated blue-green. Only then would stable_name change its strategy to Recreate.
var udpAdvice = map[bool]string{
	true:  "To keep such clients, set stable_name = true. The strategy is then recreate, which keeps the address.",
	false: "Restart such clients after the update.",
}

// Warnings returns the warnings that accompany a plan. They cover replicas that stay on a drained node or are skipped because their node is offline,
// UDP clients that the update cuts off, files that stay in a volume, candidates with old secrets, and cluster members that are rebuilt.
func (p Plan) Warnings() app.Warnings {
	all := slices.Clone(p.staying) // the warnings about replicas that stay on a drained node
	forwardsUDP := p.udp
	if forwardsUDP && slices.ContainsFunc(p.Tasks, Task.leavesStaleNAT) && !p.StableNames {
		isBlueGreen := p.Class.Atomic()
		all = append(all, app.Warning{Title: "UDP clients are cut off", Text: "the new instances get new addresses. A UDP client that keeps its socket " +
			"gets no more answers, until it opens a new socket or is silent for two minutes. " + udpAdvice[isBlueGreen]})
	}

	for _, t := range p.Tasks {
		all.Add(p.Rendered[t.Replica.Key].leftoverFileWarnings()...) // most replicas have the same files
		if t.Kept {
			all = append(all, app.Warningf("Secrets kept", "instance %s was created by an earlier apply that did not finish, "+
				"and still has the secrets from that apply. If the secrets have changed since, increase secrets_wo_version.", t.Candidate.Name))
		}
		if t.Fault != nil { // the task replaces a broken cluster member
			all = append(all, t.rebuildWarning())
		}
		if t.Action != Skip {
			continue
		}
		who := fmt.Sprintf("replica %q", t.Replica.Key)
		if len(p.Tasks) == 1 {
			who = "the instance"
		}
		all = append(all, app.Warningf("Replica skipped", "%s is skipped: %s. Apply again when the node is online. %s.", who, t.Reasons[0], removeNodeAdvice))
	}
	return all
}

// ManualChanges returns a warning for each instance on which the plan undoes changes that were made outside Terraform or by an interrupted apply.
func (p Plan) ManualChanges() app.Warnings {
	const title = "Manual changes"
	var all app.Warnings
	for _, t := range p.Tasks {
		if t.Current == nil || (t.Action != Replace && t.Action != Update && t.Action != Start) {
			continue
		}
		if t.Current.Interrupted { // the drift may come from an unfinished apply, not from the user
			all = append(all, app.Warningf(app.InterruptedTitle, "%s: an apply has not ended. This one resets what differs: %s.",
				t.Current.Name, strings.Join(t.Current.Drift, ", ")))
		} else if len(t.Current.Drift) > 0 {
			all = append(all, app.Warningf(title, "%s: changes outside Terraform will be reset: %s.",
				t.Current.Name, strings.Join(t.Current.Drift, ", ")))
		}
		// Of the settings that were added by hand, a replacement loses those that the desired configuration doesn't set.
		if lost := p.Rendered[t.Replica.Key].without(t.Current.Added); t.Action == Replace && len(lost) > 0 {
			all = append(all, app.Warningf(title, "%s has settings that were added outside Terraform: %s. "+
				"This update removes them unless you add them to the configuration.", t.Current.Name, strings.Join(lost, ", ")))
		}
	}
	return all
}

// leavesStaleNAT reports whether the server's NAT may keep sending the packets of existing UDP flows to the replaced instance. This doesn't happen
// for an instance that is watched by the launcher (the provider's wrapper around a container's program), because the launcher of its replacement
// deletes the stale NAT entries.
func (t Task) leavesStaleNAT() bool {
	return t.Action == Replace && t.Current != nil && !t.Current.Watched
}

// rebuildWarning explains what happens to the data of a broken cluster member that the task replaces.
func (t Task) rebuildWarning() app.Warning {
	data := "Its own data is deleted, because the other members have all of it."
	if t.Fault.KeepsVolumes {
		data = "Its volumes are kept, because it may have the only copy of some writes."
	}
	return app.Warningf("Member will be rebuilt", "%s is replaced by %s, which copies the data from the other members. %s", t.Current.Name, t.Instance, data)
}
