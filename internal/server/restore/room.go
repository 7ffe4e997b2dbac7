package restore

import "slices"

// Room says which applies delete none of the restore points. Its JSON names are part of app.Format.
type Room struct {
	Without   bool `json:"without,omitempty"`    // one that takes no restore point
	SameImage bool `json:"same_image,omitempty"` // an update that keeps its images
	Update    bool `json:"update,omitempty"`     // an update to another image
}

// RoomBeside returns the Room that the restore points of a stack leave. They are sorted newest first. In doubt, it reports no room.
func RoomBeside(all []Point, keep int) Room {
	if len(all) == 0 {
		return Room{}
	}

	stay := func(points []Point) bool {
		return !slices.ContainsFunc(surplus(points, keep, nil), func(deleted []snapshot) bool { return len(deleted) > 0 })
	}
	after := func(reason Reason) []Point {
		next := Point{Name: nameOf(all[0].Owner, 0, ""), Owner: all[0].Owner, Reason: reason, Joint: true}
		for _, p := range all {
			next.Volumes = withVolumes(next.Volumes, p.Volumes)
		}
		return append([]Point{next.asTaken()}, all...)
	}
	return Room{Without: stay(all), SameImage: stay(after(SameImage)), Update: stay(after(Update))}
}
