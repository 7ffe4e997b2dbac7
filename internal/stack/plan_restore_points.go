package stack

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

// This file predicts how a change affects the list of restore points, so that a plan can tell whether the existing ones are kept. An apply deletes
// old restore points beyond a configured number.

// RecordSpace records in m.Room which kinds of apply would delete none of the given restore points, if keep points are retained. After an interrupted
// apply it records none, because finishing that apply may create or delete any restore point.
func (m *PrivateState) RecordSpace(points []restore.Point, keep int) {
	m.RoomForPoint = restore.RetentionRoom{}
	if !m.Services.wasInterrupted() {
		m.RoomForPoint = restore.RetentionRoomFor(points, keep)
	}
}

// NewRestorePoints returns the number of restore points that the change adds. known is false if the change may also delete one, or if the outcome cannot be
// predicted.
func (c Change) NewRestorePoints() (count int, known bool) {
	room := c.privateState.RoomForPoint // each field is true if that kind of apply deletes no restore point
	getsImage := func(s ServiceChange) bool { return s.Plan.Has(plan.Replace) && !s.keepsImage() }
	switch {
	case c.usesRestorePoint(), c.movesData(), len(c.copiesToAbandon)+len(c.copiesToRetire) > 0, !c.keepsVolumes():
		return 0, false
	case c.Strategy.Kind != plan.StackRecreate: // only a recreate takes a restore point
		return 0, room.Without
	case slices.ContainsFunc(c.Services, getsImage):
		return 1, room.Update
	}
	return 1, room.SameImage
}

// keepsVolumes reports whether each existing service mounts the same volumes after the change. Restore points are only found through mounted volumes.
func (c Change) keepsVolumes() bool {
	for _, s := range c.Services {
		var names []string
		for _, v := range s.Want.App.Volumes {
			if v.Common != nil {
				names = append(names, v.Common.Name())
			}
		}
		if s.existing != nil && !slices.Equal(names, s.existing.Volumes) {
			return false
		}
	}
	return true
}
