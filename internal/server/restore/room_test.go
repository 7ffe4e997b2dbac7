package restore

import "testing"

func TestRoomBesideRestorePoints(t *testing.T) {
	for name, one := range map[string]struct {
		reasons []Reason
		keep    int
		want    RetentionRoom
	}{
		"an update, one is kept":  {[]Reason{Update}, 1, RetentionRoom{Without: true, SameImage: true}},
		"an update, two are kept": {[]Reason{Update}, 2, RetentionRoom{Without: true, SameImage: true, Update: true}},
		"the same image":          {[]Reason{SameImage}, 1, RetentionRoom{Without: true, Update: true}},
		"a return":                {[]Reason{Return}, 1, RetentionRoom{Without: true, SameImage: true}},
		"one too many":            {[]Reason{Update, Update}, 1, RetentionRoom{}},
		"four failures":           {[]Reason{Failed, Failed, Failed, Failed}, 1, RetentionRoom{}},
		"none is kept":            {[]Reason{Failed}, 0, RetentionRoom{Without: true}},
	} {
		var all []Point
		for n, reason := range one.reasons {
			p := Point{Name: updatePointName("shop", 9-n, ""), Owner: "shop", Reason: reason, IsJoint: true, Volumes: []Volume{{Name: "shop-db"}}}
			all = append(all, p.withFakeSnapshots())
		}
		if got := RetentionRoomFor(all, one.keep); got != one.want {
			t.Errorf("%s: got %+v, want %+v", name, got, one.want)
		}
	}
}
