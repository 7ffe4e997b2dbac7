package stack

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

// RecordSpace records which applies would keep all restore points. The end of an interrupted apply may take or delete any.
func (m *Memory) RecordSpace(points []restore.Point, keep int) {
	m.Room = restore.Room{}
	if !m.Services.wasInterrupted() {
		m.Room = restore.RoomBeside(points, keep)
	}
}

// NewPoints returns how many restore points the change adds to the present ones. It reports false if it may delete one, or can't tell.
func (c Change) NewPoints() (count int, known bool) {
	room := c.known.Room
	getsImage := func(s ServiceChange) bool { return s.Plan.Has(plan.Replace) && !s.keepsImage() }
	switch {
	case c.restores(), c.movesData(), len(c.abandons)+len(c.retires) > 0, !c.keepsVolumes():
		return 0, false
	case c.Strategy.Kind != plan.StackRecreate:
		return 0, room.Without
	case slices.ContainsFunc(c.Services, getsImage):
		return 1, room.Update
	}
	return 1, room.SameImage
}

// keepsVolumes reports whether each service mounts the volumes that it has now. Restore points are found only through these.
func (c Change) keepsVolumes() bool {
	for _, s := range c.Services {
		var names []string
		for _, v := range s.Want.App.Volumes {
			if v.Common != nil {
				names = append(names, v.Common.Name())
			}
		}
		if s.before != nil && !slices.Equal(names, s.before.Volumes) {
			return false
		}
	}
	return true
}
