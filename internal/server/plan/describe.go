package plan

import (
	"fmt"
	"slices"
)

// Describe describes the plan for the user, with one line for each instance, or for each step if there is downtime.
func (p Plan) Describe() []string {
	hasUpgradeAhead := p.Strategy == MajorUpgrade && p.Downtime != "" // once the primary is upgraded, the rest has no downtime
	switch {
	case hasUpgradeAhead:
		return p.upgradeTexts()
	case p.ReplacesCluster():
		return p.describeClusterRestore()
	}

	var all []string
	for _, t := range p.Tasks {
		for _, i := range t.Discard {
			all = append(all, fmt.Sprintf("delete %s, left over from an earlier apply", i.Name))
		}
		if !t.Creates() {
			all = append(all, describeKept(t)...)
		} else if !p.Joint {
			all = append(all, p.describeNew(t, t.Steps.Forward.All())...)
		}
	}
	if p.Joint {
		return append(all, p.describeJointRollout()...)
	}
	return all
}

// describeKept describes a task that creates no instance.
func describeKept(t Task) []string {
	switch {
	case t.Action == Update:
		return []string{fmt.Sprintf("update %s in place", t.Instance)}
	case t.Action == Start && t.Restores():
		newer := "a snapshot keeps newer data"
		if isCandidateGone := len(t.Discard) == 0; isCandidateGone {
			newer = "data written since then is lost"
		}
		restore := fmt.Sprintf("restore the volumes of %s to their state before the interrupted update (%s)", t.Current.Name, newer)
		return []string{restore, "start " + t.Instance}
	case t.Action == Start:
		return []string{"start " + t.Instance}
	case t.Action == Remove && t.Current != nil:
		return []string{"scale down: delete " + t.Current.Name}
	}
	return nil
}

// describeNew describes the creation or replacement of one instance: by the given steps for an update with downtime, and otherwise in one line.
func (p Plan) describeNew(t Task, steps []Step) []string {
	if t.Action == Create {
		return []string{"create " + t.Instance}
	}
	if p.Downtime == "" {
		return []string{fmt.Sprintf("replace %s with %s", t.Current.Name, t.Instance)}
	}

	var all []string
	for _, s := range steps {
		hasNothingToSnapshot := s == SnapshotOld && !p.volumes
		if s == CopyOld {
			for _, data := range t.Data {
				all = append(all, "copy "+data.String())
			}
		} else if !stepInfos[s].detail && !hasNothingToSnapshot {
			all = append(all, s.Text(t))
		}
	}
	return slices.Compact(all) // a step may repeat once the details are left out
}
