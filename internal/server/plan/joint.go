package plan

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// In a joint rollout, all instances that belong together stop, one restore point is taken, and they start again. It is used if an App
// shares its restore points with other Apps, and to return to a restore point.

// GoesBackTo returns the restore point that the request returns to; empty for none. The argument acts once: when it has changed, and the
// instances are not from an apply that has done that but could not save Terraform's state.
func (r Request) GoesBackTo(seen inventory.App) string {
	if r.RestorePoint == "" || r.Prior.New || r.RestorePoint == r.Prior.RestorePoint {
		return ""
	}
	for _, replica := range seen.Replicas {
		if replica.Active == nil && len(replica.Retired) > 0 && seen.First() != nil { // only the cluster from before the return has had it
			continue
		}
		if replica.Active == nil || replica.Active.Tags.Restored != r.RestorePoint {
			return r.RestorePoint
		}
	}
	if len(seen.Replicas) == 0 {
		return r.RestorePoint
	}
	return ""
}

// isJoint reports whether the request replaces instances in a joint rollout.
func (r Request) isJoint(seen inventory.App) bool {
	return !r.StartsFirst() && (r.App.SharesRestorePoints() || r.GoesBackTo(seen) != "")
}

// joint returns the steps of a replica in a joint rollout, whose stages protect the data of all replicas at once.
func (s Steps) joint() Steps {
	own := func(step Step) bool { return step == SnapshotOld || step == SnapshotFound || step == KeepData }
	s.Forward, s.Back = slices.DeleteFunc(slices.Clone(s.Forward), own), slices.DeleteFunc(slices.Clone(s.Back), own)
	if at := slices.Index(s.Forward, RouteAway); at >= 0 {
		s.Forward[at] = WithdrawOld // no other replica keeps serving
	}
	return s
}

// jointTexts describes the new instances of a joint rollout.
func (p Plan) jointTexts() []string {
	var before, after []string
	for _, t := range p.Tasks {
		switch t.Action {
		case Create:
			after = append(after, p.texts(t)...)
		case Replace:
			steps := t.Steps.All()
			at := slices.Index(steps, SuspendOld)
			t.Steps = Steps{Forward: steps[:at]}
			before = append(before, p.texts(t)...)
			t.Steps = Steps{Forward: steps[at:]}
			after = append(after, p.texts(t)...)
		}
	}
	var starts []string
	for _, name := range p.Owned {
		before, starts = append(before, "stop upstream App "+name), append(starts, "start upstream App "+name)
	}
	whose := inventory.Joined(append([]string{p.App}, p.Owned...))
	before = append(before, "take a restore point of the volumes of "+whose)
	if p.RestorePoint != "" {
		before = append(before, "restore the data of "+whose+" from restore point "+p.RestorePoint)
	}
	return slices.Concat(before, starts, after)
}
