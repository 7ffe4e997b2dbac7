package restore

import (
	"slices"
	"time"
)

// RetentionRoom says which kinds of apply would delete none of the existing restore points, because the retention limits leave room. Its JSON field names are
// stored, and must not change.
type RetentionRoom struct {
	Without   bool `json:"without,omitempty"`    // an apply that takes no restore point
	SameImage bool `json:"same_image,omitempty"` // an update that keeps its images
	Update    bool `json:"update,omitempty"`     // an update to another image
}

// RetentionRoomFor computes the RetentionRoom for the restore points of a stack, which must be sorted newest first. keep is rollout.keep_snapshots. If in
// doubt, it reports that there is no room.
func RetentionRoomFor(all []Point, keep int) RetentionRoom {
	if len(all) == 0 {
		return RetentionRoom{}
	}

	keepsAll := func(points []Point) bool {
		toDelete := surplusSnapshots(points, keep, nil, time.Time{}) // without the running versions, which could only protect further restore points
		return !slices.ContainsFunc(toDelete, func(snapshots []snapshot) bool { return len(snapshots) > 0 })
	}
	// withNewPoint predicts the list after an apply has taken a restore point of all volumes. Only the form of its name matters, not the generation.
	withNewPoint := func(reason Reason) []Point {
		next := Point{Name: updatePointName(all[0].Owner, 0, ""), Owner: all[0].Owner, Reason: reason, IsJoint: true}
		for _, p := range all {
			next.Volumes = appendUnique(next.Volumes, p.Volumes)
		}
		return append([]Point{next.withFakeSnapshots()}, all...)
	}
	return RetentionRoom{Without: keepsAll(all), SameImage: keepsAll(withNewPoint(SameImage)), Update: keepsAll(withNewPoint(Update))}
}
