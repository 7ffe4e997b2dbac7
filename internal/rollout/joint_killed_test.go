package rollout_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// jointCase is an apply of wiki, which runs version 1.1.0 with dataBefore.
type jointCase struct {
	name, version, point string
	fault                func(*wiki)
	after                string // the data once the apply is committed
}

const dataBefore = "1.0.0 a 1.1.0 b"

var jointCases = []jointCase{
	{"update", "1.2.0", "", func(*wiki) {}, dataBefore + " 1.2.0"},
	{"failed update", "2.0.0", "", func(*wiki) {}, ""},
	{"late failure", "1.2.0", "", func(w *wiki) { w.failLate("1.2.0") }, dataBefore + " 1.2.0"},
	{"return", "1.0.0", "wiki-g0-1.0.0", func(*wiki) {}, "1.0.0 a"},
	{"failed return", "1.0.0", "wiki-g0-1.0.0", func(w *wiki) { w.broken = "1.0.0" }, ""},
}

// TestJointUpdateKilledAtEachWrite kills an apply after each API call that changes something. Then comes the apply of wiki, that of db, or a
// destroy. wiki.started checks each start, and in the end both Apps must have the data from before the apply or from after it.
func TestJointUpdateKilledAtEachWrite(t *testing.T) {
	for _, c := range jointCases {
		for _, pool := range []string{incustest.DefaultPool, "tank"} {
			for _, next := range []string{"wiki", "db first", "destroy"} {
				t.Run(c.name+"/"+pool+"/"+next, func(t *testing.T) {
					t.Parallel()
					withWiki(t, pool, func(_ *testing.T, w *wiki) {
						w.Must(w.to("1.1.0", ""))
						w.write("b")
						w.afterEachWrite(23, func(write int) bool { return c.killAt(w, write, next) })
					})
				})
			}
		}
	}
}

// killAt reports whether the apply had that many writes.
func (c jointCase) killAt(w *wiki, write int, next string) (killed bool) {
	ctx := w.T.Context()
	healthy := w.Health
	c.fault(w)
	w.Server.Kill(write, incustest.Mutating, true)
	_, _ = w.Apply(ctx, w.request(c.version, c.point))
	killed = w.Server.Killed()
	w.Server.Revive()
	w.Health, w.broken = healthy, ""

	version := "1.1.0"
	point := ""
	want := dataBefore
	if w.active() == c.version {
		w.write("c") // clients can write from the commit on
		version = c.version
		point = c.point
		want = c.after + " c"
	}

	switch next {
	case "destroy":
		w.Must(w.Destroy(ctx, "wiki", inventory.App{}))
		w.Must(w.Apply(ctx, w.db("1.0.0")))
		if w.data("wiki") != want || w.data("db") != want {
			w.T.Errorf("wiki has the data %q and db has %q, want %q", w.data("wiki"), w.data("db"), want)
		}
		return killed
	case "db first":
		w.Must(w.Apply(ctx, w.db("1.1.0")))
	}

	w.Must(w.to(version, point))
	w.expect(version, want)
	if version == "1.1.0" && c.after != "" {
		w.Must(w.to(c.version, c.point))
		w.expect(c.version, c.after)
	}
	if c.point != "" && c.after != "" { // it can be undone
		w.Must(w.to("1.1.0", "wiki-g1-1.1.0"))
		w.expect("1.1.0", dataBefore)
	}
	return killed
}

// active returns the version of wiki, as a refresh finds it.
func (w *wiki) active() string {
	seen, err := w.Observe(w.T.Context(), "wiki", inventory.App{})
	must(w.T, err)
	return seen.Replicas["0"].Active.Tags.Version
}

// TestAppAndDatabaseAreNeverFromDifferentMoments exposes both to random updates, returns, faults, kills and cancellations. The applies that
// recover from a fault get faults too.
func TestAppAndDatabaseAreNeverFromDifferentMoments(t *testing.T) {
	type round struct {
		Do     string
		Point  int
		Faults []callFault
		Cancel time.Duration
	}
	rounds := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) round {
		r := round{Do: rapid.SampledFrom([]string{"update", "fail", "return", "return", "same", "db"}).Draw(t, "do")}
		r.Point = rapid.IntRange(0, 3).Draw(t, "point")
		r.Faults = rapid.SliceOfN(anyCallFault(), 0, 2).Draw(t, "faults")
		if rapid.Bool().Draw(t, "killed") {
			r.Faults = append(r.Faults, callFault{What: "killed late", Call: "write", N: rapid.IntRange(1, 60).Draw(t, "write")})
		}
		r.Cancel = time.Duration(rapid.IntRange(1, 100).Draw(t, "cancel")) * time.Second
		return r
	}), 1, 5)
	sample.Check(t, 10, 400, func(rt *rapid.T, _ func(string)) {
		story, pool := rounds.Draw(rt, "rounds"), rapid.SampledFrom([]string{incustest.DefaultPool, "tank"}).Draw(rt, "pool")
		var broken []string
		withWiki(t, pool, func(t *testing.T, w *wiki) {
			var told []string
			w.Must(w.to("1.1.0", ""))
			for n, r := range story {
				want := w.request(map[string]string{"update": "1.2.0", "fail": "2.0.0"}[r.Do], "")
				switch points := w.points(); {
				case r.Do == "db":
					want = w.db("1.0.0")
				case r.Do == "return" && len(points) > 0:
					point := points[r.Point%len(points)]
					want = w.request(point[strings.LastIndex(point, "-")+1:], point)
				case want.App.Version == "":
					want = w.request(w.active(), "")
				}
				if !strings.Contains(want.App.Version, ".") || (want.RestorePoint != "" && want.RestorePoint == w.state.RestorePoint) {
					continue // the data of an interrupted update, or a restore point that has acted
				}
				for _, f := range r.Faults {
					callFaults[f.What](w.Server, f.N, calls[f.Call])
				}
				ctx, stop := context.WithTimeout(t.Context(), r.Cancel)
				_, err := w.Apply(ctx, want)
				stop()
				if w.Server.Revive(); err == nil && r.Do != "db" {
					w.state = want.DesiredState
				}
				time.Sleep(5 * time.Minute)
				told = append(told, fmt.Sprintf("%+v %s %s: %v", r, want.App.Version, want.RestorePoint, err))
				if w.bothRun() {
					w.write(fmt.Sprint("row", n))
				}
			}
			if _, err := w.to(w.active(), ""); err != nil || !w.bothRun() || len(w.Server.Instances()) != 2 || w.data("wiki") != w.data("db") {
				w.Violated("the apply without faults returned %v, and left %v with the data %q and %q", err, w.Server.Names(), w.data("wiki"), w.data("db"))
			}
			if len(w.Violations) > 0 {
				broken, w.Violations = append(told, w.Violations...), nil
			}
		})
		if len(broken) > 0 {
			rt.Log(strings.Join(broken, "\n"))
			rt.Fatal("an invariant is broken")
		}
	})
}

func (w *wiki) bothRun() bool {
	running := map[string]bool{}
	for _, i := range w.Server.Instances() {
		running[i.Config[app.KeyApp]] = running[i.Config[app.KeyApp]] || i.Running()
	}
	return running["wiki"] && running["db"]
}
