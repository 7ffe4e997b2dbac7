package restore

import "slices"

// Room says which kinds of apply would delete none of the existing restore points, because the retention limits leave room. Its JSON field names are
// part of app.Format.
type Room struct {
	Without   bool `json:"without,omitempty"`    // an apply that takes no restore point
	SameImage bool `json:"same_image,omitempty"` // an update that keeps its images
	Update    bool `json:"update,omitempty"`     // an update to another image
}

// RoomBeside computes the Room for the restore points of a stack, which must be sorted newest first. keep is rollout.keep_snapshots. If in doubt, it
// reports that there is no room.
func RoomBeside(all []Point, keep int) Room {
	if len(all) == 0 {
		return Room{}
	}

	keepsAll := func(points []Point) bool {
		return !slices.ContainsFunc(surplus(points, keep, nil), func(deleted []snapshot) bool { return len(deleted) > 0 })
	}
	withNewPoint := func(reason Reason) []Point {
		next := Point{Name: updatePointName(all[0].Owner, 0, ""), Owner: all[0].Owner, Reason: reason, Joint: true}
		for _, p := range all {
			next.Volumes = appendUnique(next.Volumes, p.Volumes)
		}
		return append([]Point{next.asTaken()}, all...)
	}
	return Room{Without: keepsAll(all), SameImage: keepsAll(withNewPoint(SameImage)), Update: keepsAll(withNewPoint(Update))}
}
