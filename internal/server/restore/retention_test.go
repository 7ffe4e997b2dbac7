package restore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// point returns a complete restore point of shop from noon.
func point(name string, reason Reason, volumes ...string) Point {
	p := Point{Name: name, Format: app.Format, Owner: "shop", Reason: reason}
	for _, v := range volumes {
		p.Volumes = append(p.Volumes, Volume{Name: v})
		p.snapshots = append(p.snapshots, snapshot{Volume: Volume{Name: v}, storedOn: v, snapshotName: name, created: noon})
	}
	return p
}

// before returns a restore point that covers the volume "a" and the App "web".
func before(generation int, reason Reason, web App) Point {
	p := point(fmt.Sprint("shop-g", generation), reason, "a")
	web.Name = "web"
	p.Apps = []App{web}
	return p
}

func versions(from, to string) App { return App{Version: from, Next: &Next{Version: to}} }

func leftOver(p Point) Point {
	p.isLeftover = true
	return p
}

func incomplete(p Point) Point {
	p.Volumes = append(p.Volumes, Volume{Name: "lost"})
	return p
}

func joint(p Point) Point {
	p.IsJoint = true
	return p
}

func TestWhichSnapshotsArePruned(t *testing.T) {
	type points = []Point // newest first
	g := func(generation int, reason Reason) Point { return before(generation, reason, App{}) }
	failed := func(n int) Point { return point(fmt.Sprint("shop-failed-", n), Failed, "a") }
	ofTwo := point("shop-g1", Update, "a", "b")
	returned := points{g(2, Update), before(1, Update, versions("1", "2")), g(0, Update)}
	updateOf := func(name string, generation, daysAgo int) Point {
		p := g(generation, Update)
		p.Apps, p.Time = []App{{Name: name, Next: &Next{Version: "5"}}}, noon.AddDate(0, 0, -daysAgo)
		return p
	}
	failedUpdate := updateOf("web", 1, 0)
	failedUpdate.Reason = Failed
	for _, c := range []struct {
		name    string
		keep    int
		points  points
		deleted string
	}{
		{"the newest updates stay", 2, points{g(3, Update), g(2, Update), g(1, Update), g(0, Update)}, "a/shop-g1 a/shop-g0"},
		{"with keep 0, all go", 0, points{g(1, SameImage), g(0, Update)}, "a/shop-g1 a/shop-g0"},
		{"a change without a new image displaces no update", 1, points{g(1, SameImage), g(0, Update)}, ""},
		{"only the latest change without a new image stays", 3, points{g(1, SameImage), g(0, SameImage)}, "a/shop-g0"},
		{"a leftover goes and displaces nothing", 1, points{leftOver(g(1, Update)), g(0, Update)}, "a/shop-g1"},
		{"an incomplete one displaces nothing", 1, points{incomplete(g(1, Update)), g(0, Update)}, ""},
		{"one with another name stays, even with keep 0", 0, points{point("precious", Update, "a"), point("interrupted-1", Interrupted, "a")}, ""},
		{"three failures stay, even with keep 0", 0, points{failed(4), failed(3), failed(2), failed(1)}, "a/shop-failed-1"},
		{"a failure displaces no update", 1, points{failed(1), g(0, Update)}, ""},
		{"the data from before a return displaces nothing", 1, points{g(1, Return), g(0, Update)}, ""},
		{"the data from before a return stays with keep 0", 0, points{g(1, Return)}, ""},
		{"the data from before a return counts after an update", 1, points{g(2, Update), g(1, Return)}, "a/shop-g1"},
		{"each volume has its own count", 1, points{g(2, Update), ofTwo}, "a/shop-g1"},
		{"a joint one stays while it has a place", 2, points{joint(g(2, Update)), joint(ofTwo)}, ""},
		{"a joint one goes as a whole", 1, points{g(2, Update), joint(ofTwo)}, "a/shop-g1 b/shop-g1"},
		{"the way back outlasts the updates of another App", 1, points{updateOf("cache", 2, 0), updateOf("cache", 1, 3), updateOf("web", 0, 6)}, "a/shop-g1"},
		{"the way back ends after a week", 1, points{updateOf("cache", 1, 0), updateOf("web", 0, 7)}, "a/shop-g0"},
		{"the way back counts if there is room", 1, points{updateOf("web", 1, 0), g(0, Update)}, "a/shop-g0"},
		{"the way back goes with keep 0", 0, points{updateOf("web", 0, 0)}, "a/shop-g0"},
		{"a removed App needs no way back", 1, points{g(1, Update), updateOf("gone", 0, 0)}, "a/shop-g0"},
		{"a failure is no way back", 1, points{g(2, Update), failedUpdate, updateOf("web", 0, 1)}, ""},
		{"an incomplete one is no way back", 1, points{g(2, Update), incomplete(updateOf("web", 1, 0)), updateOf("web", 0, 1)}, "a/shop-g1"},
		{"the one whose version runs again stays in addition", 1, returned, "a/shop-g0"},
		{"the one whose version runs again goes with keep 0", 0, returned, "a/shop-g2 a/shop-g1 a/shop-g0"},
	} {
		var deleted []string
		for _, one := range slices.Concat(surplusSnapshots(c.points, c.keep, map[string]App{"web": {Version: "1"}, "cache": {}}, noon)...) {
			deleted = append(deleted, one.storedOn+"/"+one.snapshotName)
		}
		if got := strings.Join(deleted, " "); got != c.deleted {
			t.Errorf("%s: %q are deleted, want %q", c.name, got, c.deleted)
		}
	}
}

func TestWhichRestorePointHasTheVersionThatRunsAgain(t *testing.T) {
	type points = []Point // newest first
	one, old := App{Version: "1"}, App{Fingerprint: "old"}
	left := before(0, Update, versions("1", "2"))
	renamed := left
	renamed.Name = "precious"
	tag := before(0, Update, App{Image: "web:latest", Fingerprint: "old", Digest: "sha256:old", Next: &Next{Image: "web:latest", Fingerprint: "new"}})
	for _, c := range []struct {
		name   string
		points points
		now    App
		want   []int
	}{
		{"none while the new version runs", points{left}, App{Version: "2"}, nil},
		{"the one from before the App left its version", points{before(1, Update, versions("2", "1")), left}, one, []int{1}},
		{"only the latest of several", points{before(2, Update, versions("1", "3")), left}, one, []int{0}},
		{"none whose update kept the image", points{before(0, SameImage, one)}, one, nil},
		{"none that is incomplete, left over or renamed", points{incomplete(left), leftOver(left), renamed}, one, nil},
		{"a build is known by its fingerprint", points{tag}, App{Fingerprint: "old"}, []int{0}},
		{"a build is known by its digest", points{tag}, App{Digest: "sha256:old"}, []int{0}},
		{"a tag that has only moved doesn't run again", points{tag}, App{Image: "web:latest", Fingerprint: "new"}, nil},
		{"an image is known by its name", points{before(0, Update, App{Image: "web:1", Next: &Next{Image: "web:2"}})}, App{Image: "web:1"}, []int{0}},
		{"a later one without the App tells nothing", points{point("shop-g1", Update, "a"), before(0, Update, one)}, one, nil},
		{"a record counts more than the next one", points{before(1, Update, App{Version: "2"}), before(0, Update, versions("1", "1"))}, one, nil},
		{"the next one tells nothing of a kept image", points{before(1, Update, App{Version: "2"}), before(0, SameImage, one)}, one, nil},
		{"the next one has the same build", points{before(1, Update, App{}), before(0, Update, App{Digest: "d"})}, App{Digest: "d"}, nil},
		{"the next one has another build", points{before(1, Update, App{Fingerprint: "new"}), before(0, Update, old)}, old, []int{1}},
		{"unknown versions are not equal", points{before(0, Update, versions("", "2"))}, App{}, nil},
		{"the next restore point tells what an earlier release left out", points{before(1, Update, App{Version: "2"}), before(0, Update, one)}, one, []int{1}},
	} {
		if got := slices.Sorted(maps.Keys(pointsOfRunningVersions(c.points, map[string]App{"web": c.now}))); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
