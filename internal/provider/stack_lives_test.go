package provider_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/lab/sample"
)

// TestNoWriteIsLostInTheLifeOfAStack checks in random lives that each write is in the live data or in a restore point, unless a plan has named
// that restore point.
func TestNoWriteIsLostInTheLifeOfAStack(t *testing.T) {
	t.Parallel()
	lives := sample.Each(t, 20, func(n int) bool {
		if n >= 60 {
			return false
		}
		t.Run(fmt.Sprint("life ", n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newLife(t, n).live(20) })
		})
		return true
	})
	t.Logf("torture: runs=%d", lives)
}

// life is the story of one stack.
type life struct {
	*notes
	dice      *rand.Rand
	variables values
	story     []string

	mu     sync.Mutex
	writes int
	owed   map[string]bool // the writes that must be somewhere

	killed    bool              // the next apply may roll back
	leftAfter map[string]string // the restore point from before web last left a version, by that version
}

func newLife(t *testing.T, n int) *life {
	driver := []string{"btrfs", "zfs"}[n%2]
	l := &life{
		notes: runningNotes(t, incustest.WithPool(incustest.DefaultPool, driver)), dice: rand.New(rand.NewPCG(uint64(sample.Seed()), uint64(n))),
		variables: values{"TAG": "1.0.0"}, story: []string{driver}, owed: map[string]bool{}, leftAfter: map[string]string{},
	}
	l.configure(values{"lock_timeout": "2m"}) // the locks of a killed process have to expire
	l.incus.OnStart = func(incus.Instance) error { time.Sleep(time.Second); return nil }
	l.onCheck = func(string) bool {
		if l.open() {
			l.serve()
		}
		return true
	}
	return l
}

// serve writes to each kind of data, as far as the services run.
func (l *life) serve() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, file := range []string{"web/data/rows", "web/config/settings.yaml", "web/config/app.db", "web/accounts.db", "db/db/rows"} {
		service, path, _ := strings.Cut(file, "/")
		l.writes++
		write := fmt.Sprintf("<%d %s>", l.writes, file)
		if _, acknowledged := l.incus.Append("shop-"+service, "/"+path, write); acknowledged {
			l.owed[write] = true
		}
	}
}

func (l *life) live(steps int) {
	for step := 0; step < steps && !l.t.Failed(); step++ {
		time.Sleep(time.Minute)
		l.serve()
		l.mustNot("refresh", l.refresh())
		l.run(l.change(step), l.dice.IntN(5) == 0)
	}
	if l.variables["TAG"] = "1.0.0"; !l.t.Failed() {
		l.variables["MODE"] = "last"
		l.mustNot("refresh", l.refresh())
		l.mustApply(with(l.config, "variables", l.variables))
	}
	if l.t.Failed() {
		l.t.Log(strings.Join(l.story, "\n"))
	}
}

// change makes a random change, and returns the configuration to apply.
func (l *life) change(step int) values {
	pick := func(all ...string) string { return all[l.dice.IntN(len(all))] }
	config := with(l.config, "variables", l.variables)
	what := pick("image", "image", "image", "fail", "db", "variable", "edit", "edit", "clone", "return")
	switch what {
	case "image":
		l.variables["TAG"] = map[bool]string{true: "1.1.0", false: "1.0.0"}[l.variables["TAG"] == "1.0.0"]
	case "fail":
		failing := maps.Clone(l.variables)
		failing["TAG"] = pick("2.0.0-bad", "1.2.0-late", "1.2.0-late")
		config = with(config, "variables", failing)
	case "db":
		l.variables["DB"] = pick("1.0.0", "1.1.0")
	case "variable":
		l.variables["MODE"] = fmt.Sprint(step)
	case "edit":
		l.write(pick("config/settings.yaml", "config/app.db", "accounts.db"), fmt.Sprint("edited in step ", step))
	case "clone": // only some clones have this file
		if os.Remove(filepath.Join(l.folder, "config/app.db")) != nil {
			l.write("config/app.db", "")
		}
	case "return": // it is refused unless the images fit
		config = with(config, "restore_point", pick(append(l.points(), "none")...))
	}
	l.story = append(l.story, fmt.Sprint(what, " ", config["variables"], " ", config["restore_point"], " with ", l.points()))
	return config
}

// run applies a configuration, and checks what has become of the data.
func (l *life) run(config values, kills bool) {
	c := l.plan(config)
	if hasError(c.diagnostics) || c.empty(l.testResource) {
		return
	}
	state, private, points, version := l.state, l.private, l.points(), at(l.state, "services.web.version")
	named := slices.DeleteFunc(l.snapshots(), func(name string) bool { // also a restore point that a kill has left half deleted
		return !regexp.MustCompile(willPrune + `.* ` + name + ` \(`).MatchString(texts(c.diagnostics))
	})
	before, forgiven := l.found(""), l.found(named...)
	if kills {
		l.incus.Kill(1+l.dice.IntN(45), changesObjects, true)
	}
	failed := hasError(l.carryOut(c))
	killed := l.incus.Killed()
	if l.incus.Revive(); killed {
		l.state, l.private = state, private
	}
	l.story = append(l.story, fmt.Sprintf("  named %s; failed: %t; killed: %t", named, failed, killed))
	l.mustNot("refresh", l.refresh())

	live, kept := l.found(""), l.found(l.snapshots()...)
	maps.DeleteFunc(l.owed, func(write string, _ bool) bool { return forgiven[write] && !live[write] && !kept[write] })
	for _, write := range slices.Sorted(maps.Keys(l.owed)) {
		if !live[write] && !kept[write] {
			l.t.Fatalf("%s is lost:\n%s", write, strings.Join(l.story, "\n"))
		}
		if before[write] && !live[write] && !l.killed && !killed && config["restore_point"] == nil {
			l.t.Fatalf("%s has left the live data:\n%s", write, strings.Join(l.story, "\n"))
		}
	}
	if !killed && !l.killed {
		l.checkPoints(points, named, version)
	} else {
		clear(l.leftAfter)
	}
	l.killed = killed || l.killed && failed
}

// checkPoints checks which of the earlier restore points an apply has deleted. version is the one that web had.
func (l *life) checkPoints(before, named []string, version string) {
	after, now := l.points(), at(l.state, "services.web.version")
	for _, name := range before {
		switch {
		case slices.Contains(after, name):
		case !slices.Contains(named, name):
			l.t.Errorf("%s is deleted, but the plan has not named it", name)
		case name == l.leftAfter[now]:
			l.t.Errorf("%s is deleted, but it is the last copy from before web left version %s, which runs again", name, now)
		}
	}
	if now != version {
		l.leftAfter[version] = after[0]
	}
}

// snapshots returns the names of all snapshots. After a kill, the attribute may lack some of them.
func (l *life) snapshots() (names []string) {
	all, err := l.incus.Client(l.t).GetAllStoragePoolVolumeSnapshots(l.t.Context(), incustest.DefaultPool)
	l.must(err)
	for _, one := range all {
		names = append(names, one.Name)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

var oneWrite = regexp.MustCompile(`<[^>]*>`)

// found returns the writes in restore points. The empty name stands for the live data.
func (l *life) found(points ...string) map[string]bool {
	all := map[string]bool{}
	for _, v := range l.incus.Volumes() {
		for _, point := range points {
			if point == "" && v.Config[app.KeyStack] == "" {
				continue // a spare volume
			}
			for _, content := range l.incus.VolumeFiles(incustest.DefaultPool, strings.TrimSuffix(v.Name+"/"+point, "/")) {
				for _, write := range oneWrite.FindAllString(content, -1) {
					all[write] = true
				}
			}
		}
	}
	return all
}
