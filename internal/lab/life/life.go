package life

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// life is the story of one home server.
type life struct {
	Settings
	t       *testing.T
	server  Server
	clients *clients
	dice    *rand.Rand

	config   config
	latest   map[string]release // what the followed tags refer to, by stack
	accepted int                // the highest major version of media that the user has asked for

	interrupted map[string]bool   // the resources whose next apply may roll back
	leftAfter   map[string]string // the restore point from before shop-web last left a version, by that version
	undone      map[string]bool   // the restore points of updates that were rolled back. ZFS leaves them on a spare volume for a while.
	backups     []Backup          // all that the user has seen succeed, newest first
}

// Live plays each event once, in an order that follows from the dice, and fails the test if the server breaks a rule of judge.go.
func Live(t *testing.T, server Server, settings Settings, dice *rand.Rand) {
	t.Helper()
	l := &life{
		Settings: settings, t: t, server: server, clients: newClients(server), dice: dice, config: firstConfig(),
		latest: map[string]release{}, accepted: 1, interrupted: map[string]bool{}, leftAfter: map[string]string{},
		undone: map[string]bool{},
	}
	l.begin()
	for _, n := range dice.Perm(len(deck)) {
		server.Wait(2 * time.Minute) // the locks of a killed apply expire
		l.clients.round()
		deck[n](l)
	}
	l.end()
}

func (l *life) begin() {
	l.writeFiles()
	l.server.Release(Build{"life/door", "1.0.0", "1.0.0", Sound})
	for _, tag := range slices.Sorted(maps.Keys(tags)) {
		l.server.Release(Build{"life/shop", tag, tag, tags[tag]})
	}
	l.push("wiki", release{major: 1}, Sound)
	l.push("media", release{major: 1}, Sound)
	l.server.Serve(l.clients.round)
	l.t.Logf("the first apply")
	l.mustApply(l.config)
	l.clients.round()
	l.backUp()
}

// end checks that one apply brings the whole home back into service, whatever has happened.
func (l *life) end() {
	l.t.Logf("the last apply")
	l.server.Wait(2 * time.Minute)
	l.push("wiki", l.latest["wiki"].nextMinor(), Sound)
	l.push("media", l.latest["media"].nextMinor(), Sound)
	l.config.Mode = "last"
	l.mustApply(l.config)
	l.clients.mu.Lock()
	before := maps.Clone(l.clients.answered)
	l.clients.mu.Unlock()
	for range 3 { // a name may take a moment
		l.clients.round()
	}
	l.clients.mu.Lock()
	defer l.clients.mu.Unlock()
	for _, r := range routes {
		if l.clients.answered[r] == before[r] {
			l.t.Errorf("in the end, %s doesn't answer by %s", r.Instance, r.Way)
		}
	}
	l.t.Logf("%d events; the clients have sent %d writes, and still have a claim to %d", len(deck), l.clients.sent, len(l.clients.owed))
}

// apply applies a configuration to one resource, or to all, and judges the outcome. One apply in five is killed.
func (l *life) apply(c config, target string) Run {
	killAt := 0
	if l.dice.IntN(5) == 0 {
		killAt = 1 + l.dice.IntN(45)
	}
	return l.applyUntil(c, target, killAt)
}

func (l *life) mustApply(c config) {
	if run := l.applyUntil(c, "", 0); run.failed() {
		l.t.Fatalf("the apply has failed:\n%s", run)
	}
}

func (l *life) applyUntil(c config, target string, killAt int) Run {
	before := l.look()
	run := l.server.Apply(c.resources(l.Settings), target, killAt)
	l.t.Logf("  apply %q: %s", target, run.outcome())
	if run.Killed {
		l.t.Logf("  at step %d", killAt)
	}
	l.judge(c, run, before, l.look())
	for _, name := range backedUp {
		applied := target == "" || target == name
		asUpstream := target == Dependent && name == "shop"
		if run.Killed && (applied || asUpstream) {
			l.interrupted[name] = true
		} else if applied && !run.failed() {
			l.interrupted[name] = false
		}
	}
	return run
}

func (r Run) messages() []Message { return slices.Concat(r.Planned, r.Applied) }

func (r Run) failed() bool {
	return r.Killed || slices.ContainsFunc(r.messages(), func(m Message) bool { return m.Error })
}

func (r Run) outcome() string {
	if r.Killed {
		return "killed"
	}
	for _, m := range r.messages() {
		if m.Error {
			return m.Title
		}
	}
	return "complete"
}

// String returns all messages.
func (r Run) String() string {
	var all []string
	for _, m := range r.messages() {
		all = append(all, m.Title+": "+m.Text)
	}
	return strings.Join(all, "\n")
}

func (l *life) must(err error) {
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *life) pick(all ...string) string { return all[l.dice.IntN(len(all))] }
