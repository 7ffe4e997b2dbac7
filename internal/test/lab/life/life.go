package life

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// life holds the state of one test run.
type life struct {
	Settings
	userKnowledge
	t       *testing.T
	server  Server
	clients *clients
	rng     *rand.Rand

	home          *home
	nameCount     int                // number of names that newName has generated
	latest        map[string]release // the version behind the tag "latest", by image repository
	acceptedMajor map[string]int     // the highest major version that the user has accepted, by image repository
	imported      writes             // the writes in the import_from archives that have been imported
	backups       []*knownBackup     // all successful backups, newest first
	poolIsFull    bool
	drained       []string // the provider's drain_nodes argument
}

// userKnowledge is what the simulated user knows about the current server. It is reset when the server is lost. Unless noted otherwise, its maps are
// keyed by resource name.
type userKnowledge struct {
	nodeJoined     bool                    // a fourth node has joined the cluster
	applied        map[string]*workload    // the configuration at the last successful apply
	fallback       map[string]*workload    // the configuration to revert to if a change keeps being rejected
	interrupted    map[string]bool         // an apply was killed or ran out of space, so the next one may roll back
	volumesUnused  map[string]bool         // no client has reached the workload's volumes yet
	backupMayFail  map[string]bool         // the user has reason to expect the workload's backups to fail
	messagesSeen   map[string][]Message    // the diagnostics since the last successful apply
	lostVolumes    map[string][]string     // the volumes that were lost with the previous server, until the next plan is checked
	recovering     map[string]*knownBackup // the backup that the workload is being restored from after the loss of the server
	openAlerts     map[string]bool         // the monitor's unresolved alerts, by headline
	unhealthyCount int                     // how many Sick faults have been injected
	missedBackup   map[string]bool         // the resources that were in an interrupted state at the last backup
	dataLossAlerts map[string]bool         // the headlines of alerts about a shrunken backup, which only the user can resolve

	// announcedRemovals holds the writes that their application can no longer see, and of whose removal the user has been told.
	announcedRemovals writes
	// lastPointOfVersion maps a version of shop-web to the restore point that was taken before the last update away from that version.
	lastPointOfVersion map[string]string
	// rolledBackPoints holds the names of the restore points of updates that were rolled back. On ZFS, they remain on a separate volume for a while.
	rolledBackPoints map[string]bool
}

func newUserKnowledge() userKnowledge {
	return userKnowledge{
		applied: map[string]*workload{}, fallback: map[string]*workload{}, interrupted: map[string]bool{}, messagesSeen: map[string][]Message{},
		backupMayFail: map[string]bool{}, recovering: map[string]*knownBackup{}, announcedRemovals: writes{},
		lastPointOfVersion: map[string]string{}, rolledBackPoints: map[string]bool{},
		volumesUnused: map[string]bool{}, openAlerts: map[string]bool{}, dataLossAlerts: map[string]bool{},
	}
}

// Live runs the test: it generates a random configuration, applies it, and runs settings.Events random events. It fails the test if an invariant is
// violated. Most invariants are in judge.go, effects.go, backups.go, monitor.go and nodes.go.
func Live(t *testing.T, server Server, settings Settings, rng *rand.Rand) {
	t.Helper()
	l := &life{
		Settings: settings, userKnowledge: newUserKnowledge(), t: t, server: server, clients: newClients(server), rng: rng,
		latest: map[string]release{}, acceptedMajor: map[string]int{}, imported: writes{},
	}
	l.setUp()
	for played := 0; played < l.Events; {
		if l.randomEvent(played)(l) {
			played++
			l.clients.writeRound()
			l.checkReports("")
		}
	}
	l.finish()
}

// randomEvent chooses the next event. played is the number of events that have run so far.
func (l *life) randomEvent(played int) event {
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

// setUp pushes the images, generates the initial configuration, applies it and takes the first backup.
func (l *life) setUp() {
	for _, tag := range slices.Sorted(maps.Keys(flawByTag)) {
		l.server.Release(Build{Repository: "life/plain", Tag: tag, Version: tag, Flaw: flawByTag[tag]})
		l.server.Release(Build{Repository: "life/keeper", Tag: tag, Version: tag, Flaw: flawByTag[tag], Volume: keeperPath})
	}
	for _, repository := range followedRepositories {
		l.push(repository, release{major: 1, flaw: Sound})
	}
	l.releaseDatabases()

	l.home = &home{destinations: []string{"offsite", "second"}[:pick(l, 1, 1, 2)]}
	first := l.rng.Perm(len(catalog))[:min(l.Workloads, len(catalog))]
	if l.First != nil {
		first = nil
		for _, name := range l.First {
			first = append(first, catalogIndex(name))
		}
	}
	for _, n := range first {
		l.home.put(&catalog[n])
	}
	for _, w := range l.home.workloads {
		l.t.Logf("the home has %s", w.name)
		l.fallback[w.key()] = w.clone()
		l.applyRandomEdit(w, structuralEdits)
	}

	l.server.Serve(l.clients.writeRound)
	l.applyUntilSuccess(Command{})
	l.clients.writeRound()
	l.backUp(false)
}

// finish checks that all workloads can be started and backed up again, whatever has happened to them.
func (l *life) finish() {
	l.backUp(false)
	l.t.Log("the last apply")
	for _, w := range l.home.workloads {
		w.stopped = false
		w.stoppedService = ""
	}
	l.applyUntilSuccess(Command{})
	l.backUp(false)
	l.checkNoOpenAlerts()
	l.t.Logf("%d events; the clients have sent %d writes, and still have a claim to %d", l.Events, l.clients.sent, len(l.clients.acknowledgedWrites()))
}

// release is an image version that is pushed under the tag "latest".
type release struct {
	major, minor int
	flaw         Flaw
}

func (r release) String() string { return fmt.Sprintf("%d.%d.0", r.major, r.minor) }

func (r release) nextMinor() release { return release{r.major, r.minor + 1, Sound} }

// push moves the tag "latest" of an image repository to r.
func (l *life) push(repository string, r release) {
	l.latest[repository] = r
	l.server.Release(Build{Repository: repository, Tag: "latest", Version: r.String(), Flaw: r.flaw})
}

// lockTTL is how long it takes for the locks of a killed apply to expire.
const lockTTL = 2 * time.Minute

func (l *life) must(err error) {
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *life) oneIn(n int) bool { return l.rng.IntN(n) == 0 }

func pick[T any](l *life, all ...T) T { return all[l.rng.IntN(len(all))] }
