package restore

import "testing"

func TestRoomBesideRestorePoints(t *testing.T) {
	for name, one := range map[string]struct {
		reasons []Reason
		keep    int
		want    Room
	}{
		"an update, one is kept":  {[]Reason{Update}, 1, Room{Without: true, SameImage: true}},
		"an update, two are kept": {[]Reason{Update}, 2, Room{Without: true, SameImage: true, Update: true}},
		"the same image":          {[]Reason{SameImage}, 1, Room{Without: true, Update: true}},
		"a return":                {[]Reason{Return}, 1, Room{Without: true, SameImage: true}},
		"one too many":            {[]Reason{Update, Update}, 1, Room{}},
		"four failures":           {[]Reason{Failed, Failed, Failed, Failed}, 1, Room{}},
		"none is kept":            {[]Reason{Failed}, 0, Room{Without: true}},
	} {
		var all []Point
		for n, reason := range one.reasons {
			p := Point{Name: updatePointName("shop", 9-n, ""), Owner: "shop", Reason: reason, Joint: true, Volumes: []Volume{{Name: "shop-db"}}}
			all = append(all, p.withFakeSnapshots())
		}
		if got := RoomBeside(all, one.keep); got != one.want {
			t.Errorf("%s: got %+v, want %+v", name, got, one.want)
		}
	}
}
