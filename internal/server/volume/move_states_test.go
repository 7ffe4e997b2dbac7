package volume

import (
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// stored reads a volume such as "web-0-data pool=fast node=m1 phase=active used". Any other key is a tag, and the pool is "default" without one.
func stored(text string) Stored {
	words := strings.Fields(text)
	v := Stored{StorageVolume: incus.StorageVolume{Name: words[0], Config: map[string]string{}}, Location: inventory.Location{Pool: "default"}}
	for _, word := range words[1:] {
		switch key, value, _ := strings.Cut(word, "="); key {
		case "pool":
			v.Pool = value
		case "node":
			v.Node = value
		case "used":
			v.UsedBy = []string{"/1.0/instances/web"}
		default:
			v.Config[app.TagPrefix+key] = value
		}
	}
	return v
}

func TestWhichCopyOfAVolumeHasTheData(t *testing.T) {
	abandoned := []inventory.Abandoned{{Node: "lost", Volumes: []string{"db"}}}
	committed := map[string]bool{"done": true}
	for _, c := range []struct {
		what, volume, other string
		want                MoveState
	}{
		{"the only one", "db node=m1", "media node=m1", Stays},
		{"a volume that was given up", "db node=lost move=done", "db node=m2", Abandoned},
		{"another volume on that node", "media node=lost", "db node=m2", Stays},
		{"the first copy of a move", "db node=m2 move=ahead", "db node=m1", Incomplete},
		{"the source of that copy", "db node=m1", "db node=m2 move=ahead", Stays},
		{"a copy before the commit", "db node=m2 move=open", "db node=m1", Diverged},
		{"its source", "db node=m1", "db node=m2 move=open", Stays},
		{"a copy after the commit", "db node=m2 move=done", "db node=m1", Arrived},
		{"its source", "db node=m1", "db node=m2 move=done", Superseded},
		{"its source, once that is marked", "db node=m1 move=left", "db node=m2", Superseded},

		{"a marked source whose copy is gone", "db node=m1 move=left", "media node=m2", Diverged},
		{"a marked source whose copy was given up", "db node=m1 move=left", "db node=lost", Diverged},
		{"a namesake of a copy in another pool", "db node=m1", "db node=m2 pool=fast move=done", Stays},
		{"a restore that failed to start, while the stack runs elsewhere", "db node=m2 restoring=a1", "db node=m1 used", Diverged},
		{"a restore that is in use", "db node=m2 restoring=a1 used", "db node=m1 used", Stays},
		{"a restore beside an unused namesake", "db node=m2 restoring=a1", "db node=m1", Stays},
		{"an unused namesake that is no restore", "db node=m2", "db node=m1 used", Stays},
	} {
		v := stored(c.volume)
		if got := stateOf(v, []Stored{v, stored(c.other)}, abandoned, committed); got != c.want {
			t.Errorf("%s: its state is %d, want %d", c.what, got, c.want)
		}
	}
}

func TestWhatEachStateMeans(t *testing.T) {
	for state := Stays; state <= Abandoned; state++ {
		v := Classified{State: state}
		if v.HasData() != slices.Contains([]MoveState{Stays, Arrived}, state) {
			t.Errorf("state %d has the data: %t", state, v.HasData())
		}
		if MoveIsOpen([]Classified{v}) == slices.Contains([]MoveState{Stays, Abandoned}, state) {
			t.Errorf("state %d leaves its move open: %t", state, MoveIsOpen([]Classified{v}))
		}
	}
}

func TestWhichVolumeOfAnAppIsALeftover(t *testing.T) {
	const source, copied = "web-0-data volume=data", "web-0-data volume=data pool=fast copy-of=default"
	for _, c := range []struct {
		what, volume, other string
		leftover            bool
	}{
		{"an incomplete copy", copied + " phase=copying", source, true},
		{"the source of an incomplete copy", source, copied + " phase=copying", false},
		{"a copy before its promotion", copied + " phase=candidate", source, true},
		{"its source", source, copied + " phase=candidate", false},
		{"a promoted copy", copied + " phase=active", source, false},
		{"its source", source, copied + " phase=active", true},

		{"a copy whose source is gone", copied + " phase=candidate", "web-0-logs volume=logs", false},
		{"a copy whose source is only in a third pool", copied + " phase=candidate", source + " pool=slow", false},
		{"a copy whose source is incomplete itself", copied + " phase=candidate", source + " phase=copying", false},
		{"a volume in another pool than the source", source + " pool=slow", copied + " phase=active", false},
		{"another generation than the source", "web-0-data-g2 volume=data", copied + " phase=active", false},
		{"an unpromoted source of a promoted copy", source + " phase=candidate", copied + " phase=active", true},
		{"a copy beside its source", "web-0-data-g2 volume=data copy-of=default phase=candidate", source, true},
		{"a member's volume that is no copy", source + " phase=candidate", "web-0-data-g2 volume=data phase=active", false},
		{"a volume that is being filled, but is no copy", source + " phase=copying", "web-0-logs volume=logs", false},
		{"a copy that is back in its first pool", source + " copy-of=default phase=active", "web-0-logs volume=logs", false},
	} {
		v := stored(c.volume)
		_, rest := split([]Stored{v, stored(c.other)})
		if got := slices.ContainsFunc(rest, func(one Stored) bool { return one.Name == v.Name && one.Location == v.Location }); got != c.leftover {
			t.Errorf("%s: it is a leftover: %t", c.what, got)
		}
	}
}

func TestWhichGenerationHasTheNewerData(t *testing.T) {
	for _, c := range []struct{ what, newer, older string }{
		{"the higher generation", "db-0-data-g2", "db-0-data-g1"},
		{"a volume that was promoted", "db-0-data-g1 phase=active", "db-0-data-g2 phase=candidate"},
		{"a volume that no major upgrade has replaced", "db-0-data-g1", "db-0-data-g2 replaced-at=yesterday"},
	} {
		if newer, older := stored(c.newer), stored(c.older); !newer.newerThan(older) || older.newerThan(newer) {
			t.Errorf("%s is not the newer one", c.what)
		}
	}
}
