package life

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// life is the story of one home server.
type life struct {
	Settings
	memory
	t       *testing.T
	server  Server
	clients *clients
	dice    *rand.Rand

	home       *home
	names      int                // how many were made up
	latest     map[string]release // what the followed tags refer to, by repository
	accepted   map[string]int     // the highest major version that the user has asked for, by repository
	imported   writes             // those of the tar files that an apply has imported
	backups    []*saved           // all that the user has seen succeed, newest first
	poolIsFull bool
	drained    []string
}

// memory holds the user's knowledge of the present server. Its keys are the names of the resources.
type memory struct {
	joined      bool                 // the cluster has a fourth node
	applied     map[string]*workload // as of the last apply that has succeeded
	fallback    map[string]*workload // what the user returns to if a change is refused for good
	interrupted map[string]bool      // the next apply may roll back
	unused      map[string]bool      // no client has reached its volumes
	excused     map[string]bool      // the user knows that its backups fail
	heard       map[string][]Message // since the last apply that has succeeded
	gone        map[string][]string  // the volumes that were lost with the former server, until a plan has named them
	recovering  map[string]*saved
	reported    map[string]bool // the headlines of the monitor that have not ended
	sicknesses  int
	missed      map[string]bool // the resources that were interrupted at the last backup
	shrunk      map[string]bool // those of them that only the user can end

	away      writes            // those that have left their application, with a word
	leftAfter map[string]string // the restore point from before shop-web last left a version, by that version
	undone    map[string]bool   // the restore points of updates that were rolled back. ZFS leaves them on a spare volume for a while.
}

func newMemory() memory {
	return memory{
		applied: map[string]*workload{}, fallback: map[string]*workload{}, interrupted: map[string]bool{}, heard: map[string][]Message{},
		excused: map[string]bool{}, recovering: map[string]*saved{}, away: writes{}, leftAfter: map[string]string{}, undone: map[string]bool{},
		unused: map[string]bool{}, reported: map[string]bool{}, shrunk: map[string]bool{},
	}
}

// Live draws a home and its events, and fails the test if the server breaks a rule of judge.go, effects.go, backups.go, troubles.go or nodes.go.
func Live(t *testing.T, server Server, settings Settings, dice *rand.Rand) {
	t.Helper()
	l := &life{
		Settings: settings, memory: newMemory(), t: t, server: server, clients: newClients(server), dice: dice,
		latest: map[string]release{}, accepted: map[string]int{}, imported: writes{},
	}
	l.begin()
	for played := 0; played < l.Events; {
		if l.drawEvent(played)(l) {
			played++
			l.clients.round()
			l.listen("")
		}
	}
	l.end()
}

func (l *life) drawEvent(played int) event {
	switch {
	case l.OfNodes && played%2 == 0:
		return nodeEvents[played/2%len(nodeEvents)]
	case l.OfNodes:
		return pick(l, (*life).editWorkload, (*life).editWorkload, (*life).night)
	case l.Clustered && l.oneIn(3):
		return pick(l, nodeEvents...)
	}
	return pick(l, events...)
}

func (l *life) begin() {
	for _, tag := range slices.Sorted(maps.Keys(tags)) {
		l.server.Release(Build{Repository: "life/plain", Tag: tag, Version: tag, Flaw: tags[tag]})
		l.server.Release(Build{Repository: "life/keeper", Tag: tag, Version: tag, Flaw: tags[tag], Volume: keeperPath})
	}
	for _, repository := range followed {
		l.push(repository, release{major: 1, flaw: Sound})
	}
	l.releaseDatabases()

	l.home = &home{destinations: []string{"offsite", "second"}[:pick(l, 1, 1, 2)]}
	first := l.dice.Perm(len(catalog))[:min(l.Workloads, len(catalog))]
	if l.First != nil {
		first = nil
		for _, name := range l.First {
			first = append(first, placeOf(name))
		}
	}
	for _, n := range first {
		l.home.put(&catalog[n])
	}
	for _, w := range l.home.workloads {
		l.t.Logf("the home has %s", w.name)
		l.fallback[w.key()] = w.clone()
		l.drawEdit(w, structure)
	}

	l.server.Serve(l.clients.round)
	l.settle(Command{})
	l.clients.round()
	l.backUp(false)
}

// end checks that the whole home comes back into service and into its backups, whatever has happened.
func (l *life) end() {
	l.backUp(false)
	l.t.Log("the last apply")
	for _, w := range l.home.workloads {
		w.stopped = false
		w.resting = ""
	}
	l.settle(Command{})
	l.backUp(false)
	l.nothingIsOpen()
	l.t.Logf("%d events; the clients have sent %d writes, and still have a claim to %d", l.Events, l.clients.sent, len(l.clients.record()))
}

// release is a version of a followed tag.
type release struct {
	major, minor int
	flaw         Flaw
}

func (r release) String() string { return fmt.Sprintf("%d.%d.0", r.major, r.minor) }

func (r release) nextMinor() release { return release{r.major, r.minor + 1, Sound} }

func (l *life) push(repository string, r release) {
	l.latest[repository] = r
	l.server.Release(Build{Repository: repository, Tag: "latest", Version: r.String(), Flaw: r.flaw})
}

// lockTime is how long the locks of a killed apply last.
const lockTime = 2 * time.Minute

func (l *life) must(err error) {
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *life) oneIn(n int) bool { return l.dice.IntN(n) == 0 }

func pick[T any](l *life, all ...T) T { return all[l.dice.IntN(len(all))] }
