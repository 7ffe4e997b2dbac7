package plan

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file plans joint rollouts. In a joint rollout, all instances that belong together are stopped, a single restore point is taken of their data,
// and then they are started again. It is used if an App shares its restore points with other Apps, and to go back to a restore point.

// GoesBackTo returns the restore point that this apply must restore, or "" if there is none. The restore_point argument takes effect only once, when
// its value changes. It also has no effect if all active instances already started from that restore point, which happens if an earlier apply
// restored it but could not save Terraform's state.
func (r Request) GoesBackTo(observed inventory.App) string {
	if r.RestorePoint == "" || r.Prior.New || r.RestorePoint == r.Prior.RestorePoint {
		return ""
	}
	for _, replica := range observed.Replicas {
		// Skip a replica that existed only in the cluster that the restore has replaced: it has only old instances, while another replica is active.
		if replica.Active == nil && len(replica.Retired) > 0 && observed.First() != nil {
			continue
		}
		if replica.Active == nil || replica.Active.Tags.Restored != r.RestorePoint {
			return r.RestorePoint
		}
	}
	if len(observed.Replicas) == 0 { // no instance shows that the restore has happened
		return r.RestorePoint
	}
	return ""
}

// isJoint reports whether the request replaces instances in a joint rollout. It doesn't if the new instances start while the old ones still run.
func (r Request) isJoint(observed inventory.App) bool {
	return !r.StartsFirst() && (r.App.SharesRestorePoints() || r.GoesBackTo(observed) != "")
}

// forJointRollout adapts a replica's steps to a joint rollout. It removes the steps that protect the replica's own data, because the joint rollout
// does that for all replicas at once.
func (s Steps) forJointRollout() Steps {
	s.Forward = s.Forward.Without(SnapshotOld, SnapshotFound)
	s.Back = slices.DeleteFunc(slices.Clone(s.Back), func(step Step) bool { return step == KeepData })
	if s.Has(RouteAway) {
		s.Forward = s.Forward.With(Stopping, WithdrawOld, StopOld) // there is no other replica to send the traffic to
	}
	return s
}

// describeJointRollout describes the steps of a joint rollout in order: stop everything, take the restore point, and start everything.
func (p Plan) describeJointRollout() []string {
	var before, after []string // the steps before and after the restore point
	for _, t := range p.Tasks {
		switch t.Action {
		case Create:
			after = append(after, p.describeNew(t, nil)...)
		case Replace:
			steps := t.Steps.Forward.All()
			at := slices.Index(steps, SuspendOld) // the first step after the old instance has stopped
			before = append(before, p.describeNew(t, steps[:at])...)
			after = append(after, p.describeNew(t, steps[at:])...)
		}
	}

	var starts []string
	for _, name := range p.Owned {
		before, starts = append(before, "stop upstream App "+name), append(starts, "start upstream App "+name)
	}

	appNames := inventory.Joined(append([]string{p.App}, p.Owned...))
	before = append(before, "take a restore point of the volumes of "+appNames)
	if p.RestorePoint != "" {
		before = append(before, "restore the data of "+appNames+" from restore point "+p.RestorePoint)
	}
	return slices.Concat(before, starts, after)
}
