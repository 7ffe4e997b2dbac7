package plan

import (
	"fmt"
	"slices"
)

// Steps describes the plan for the user, with one line of text for each step.
func (p Plan) Steps() []string {
	if p.Strategy == MajorUpgrade && p.Downtime != "" {
		return p.upgradeTexts()
	}
	if p.ReplacesCluster() {
		return p.describeClusterRestore()
	}

	var all []string
	for _, t := range p.Tasks {
		for _, i := range t.Discard {
			all = append(all, fmt.Sprintf("delete %s, left over from an earlier apply", i.Name))
		}
		switch t.Action {
		case Create, Replace:
			if !p.Joint { // a joint rollout, which stops all instances for one restore point, is described as a whole below
				all = append(all, p.describeTask(t)...)
			}
		case Update:
			all = append(all, fmt.Sprintf("update %s in place", t.Instance))
		case Start:
			if t.Restores() { // the task rolls back an interrupted update
				newer := "a snapshot keeps newer data"
				if len(t.Discard) == 0 { // the candidate of the interrupted update no longer exists
					newer = "data written since then is lost"
				}
				all = append(all, fmt.Sprintf("restore the volumes of %s to their state before the interrupted update (%s)", t.Current.Name, newer))
			}
			all = append(all, "start "+t.Instance)
		case Remove:
			if t.Current != nil {
				all = append(all, "scale down: delete "+t.Current.Name)
			}
		}
	}

	if p.Joint {
		return append(all, p.describeJointRollout()...)
	}
	return all
}

// TakesRestorePoint reports whether the update takes a restore point, which records the current images and data. A joint rollout, which stops all
// instances together, always takes one.
func (p Plan) TakesRestorePoint() bool {
	hasVolumes := p.volumes
	return p.Joint || (hasVolumes && slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.Steps.Has(SnapshotOld) }))
}

// describeTask describes the creation or replacement of one instance: step by step for an update with downtime, and otherwise in one line.
func (p Plan) describeTask(t Task) []string {
	if t.Action == Create {
		return []string{"create " + t.Instance}
	}
	if p.Downtime == "" {
		return []string{fmt.Sprintf("replace %s with %s", t.Current.Name, t.Instance)}
	}

	var all []string
	for _, s := range t.Steps.All() {
		switch {
		case s.detail: // too detailed for a plan
		case s == SnapshotOld && !p.volumes, s == CopyOld && len(t.Data) == 0: // the App has no volumes to snapshot, or none that moves
		case s == CopyOld:
			for _, data := range t.Data {
				all = append(all, "copy "+data.String())
			}
		default:
			all = append(all, s.Text(t))
		}
	}
	return slices.Compact(all)
}
