package life

import (
	"cmp"
	"encoding/base64"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// judge checks the rules that hold for each apply.
func (l *life) judge(c Command, run Run, before sight) {
	succeeded := c.succeeded(run)
	for _, m := range run.messages() {
		l.heard[m.Resource] = append(l.heard[m.Resource], m)
	}
	for _, key := range succeeded {
		l.claimWhatArrives(key)
	}
	after := l.look()

	l.noSecretIsShown(run)
	l.noWarningIsFolded(run.Planned)
	l.noWarningIsFolded(run.Applied)
	l.failsOnlyForAReason(run)
	l.noVersionIsForced(after)
	l.judgePoints(run, before, after)
	l.planSaysWhatHappens(c, run, before, after)
	l.adoptedFolderStays(c, before, after)
	l.sharesAreNamed(run)
	l.databaseKeepsRunning(c, run, before, after)
	l.noWriteIsLost(after)
	if !run.Killed && !run.refused() {
		l.noWriteLeavesWithoutAWord(c, run, after)
	}

	l.remember(c, run, after)
	l.clients.use(l.routes(after))
	for _, key := range succeeded {
		if w := l.home.find(key); w != nil {
			l.runsAsWritten(w, after)
		}
	}
	if l.t.Failed() {
		l.t.Fatalf("the messages were:\n%s", run)
	}
}

// claimWhatArrives adds the writes of an import and of a recovery to the clients' record.
func (l *life) claimWhatArrives(key string) {
	w := l.home.find(key)
	if w == nil {
		return
	}
	if b := l.recovering[key]; b != nil {
		for text := range b.writes {
			if !w.hasVolumes() && !strings.Contains(text, Album) && !strings.Contains(text, Library) {
				continue // it restores only its folders
			}
			l.clients.claim(text, w.name)
			l.away[text] = l.away[text] || !b.live[text]
		}
	}
	for _, m := range w.mounts() {
		if m.imported != "" && !l.imported[m.imported] && !w.stopped {
			l.imported[m.imported] = true
			l.clients.claim(m.imported, w.name)
		}
	}
}

// some returns the first of many writes.
func some(texts []string) []string {
	slices.Sort(texts)
	return texts[:min(len(texts), 8)]
}

// noWriteIsLost: each acknowledged write is in a volume or in a restore point.
func (l *life) noWriteIsLost(now sight) {
	owed := l.clients.record()
	var lost []string
	for text := range now.owed {
		if owed[text] != "" && !now.has(text) {
			lost = append(lost, text)
		}
	}
	if len(lost) > 0 {
		l.t.Errorf("%d acknowledged writes are lost, such as %s", len(lost), some(lost))
	}
}

// noWriteLeavesWithoutAWord: if data has left the running application, a plan or an error has said so.
func (l *life) noWriteLeavesWithoutAWord(c Command, run Run, now sight) {
	succeeded := c.succeeded(run)
	var silent []string
	for text, owner := range now.owed {
		key := keyOf(owner)
		w := l.home.find(key)
		unfinished := (l.interrupted[key] || l.poolIsFull) && !slices.Contains(succeeded, key)
		switch {
		case now.live[text]:
			delete(l.away, text)
		case l.away[text], !now.has(text):
		case w == nil: // the plan shows a destroy
			l.away[text] = true
		case unfinished, len(now.instancesOf(w.name)) == 0 && w.name == owner:
		case l.wasTold(key, text, now):
			l.away[text] = true
		default:
			silent = append(silent, text)
		}
	}
	if len(silent) > 0 {
		l.t.Errorf("%d writes have left their application without a word, such as %s, which is in %s",
			len(silent), some(silent), now.holders(some(silent)[0]))
	}
}

// announcements are the titles that tell of a change of all data.
var announcements = regexp.MustCompile(`^(Data will be restored|The renamed \w+ starts without data)`)

// wasTold reports whether a message of a resource was an announcement, or has named one of the places of a write.
// The plan after an interrupted apply announces a restore point whose name it doesn't know.
func (l *life) wasTold(key, text string, now sight) bool {
	places := now.holders(text)
	inPoint := slices.ContainsFunc(places, func(name string) bool { return now.points[name] != nil })
	for _, m := range l.heard[key] {
		if inPoint && strings.Contains(m.Text, "What was written since then is kept as a restore point") {
			return true
		}
		words := strings.FieldsFunc(m.Text, func(r rune) bool { return strings.ContainsRune(" \n\"`,:;()/", r) })
		names := func(word string) bool { return slices.Contains(places, strings.TrimSuffix(word, ".")) }
		if announcements.MatchString(m.Title) || slices.ContainsFunc(words, names) {
			return true
		}
	}
	return false
}

// runsAsWritten: after a successful apply, all that should run serves, and nothing else runs.
func (l *life) runsAsWritten(w *workload, now sight) {
	want, running := map[string]int{}, map[string]int{}
	for _, s := range w.services {
		if !w.stopped && (w.resting == "" || s.name != w.resting) {
			want[s.name] = s.replicas
		}
	}
	for _, i := range now.instancesOf(w.name) {
		if i.Running() {
			running[i.Config[app.KeyService]]++
			l.hasItsMounts(w, i)
		}
	}
	if former := now.instancesOf(renamed(w.name)); len(former) > 0 {
		l.t.Errorf("%s is left of the former name of %s", former[0].Name, w.name)
	}
	if !maps.Equal(running, want) {
		l.t.Errorf("%s runs the services %v, want %v", w.name, running, want)
	}
	if !w.stopped {
		l.answers(w.name)
	}
}

func (l *life) hasItsMounts(w *workload, i incus.Instance) {
	var paths []string
	for _, device := range i.Devices {
		paths = append(paths, device["path"])
	}
	for _, s := range w.services {
		for _, m := range s.mounts {
			if s.name == i.Config[app.KeyService] && !slices.Contains(paths, strings.TrimSuffix(m.path, ":ro")) {
				l.t.Errorf("%s has no mount at %s", i.Name, m.path)
			}
		}
	}
}

// answers checks each route of a workload.
func (l *life) answers(owner string) {
	const tries = 20 // a name may take a moment, and a program after a boot
	for _, r := range l.clients.ways() {
		answered := r.owner != owner || l.poolIsFull
		for n := 0; n < tries && !answered; n++ {
			answered = l.clients.send(r)
		}
		if !answered {
			l.t.Errorf("%s doesn't answer by %s for %s", r.Instance, r.Way, r.File)
		}
	}
}

// runsAsBefore: a reboot starts what has run, and nothing else.
func (l *life) runsAsBefore(before, after sight) {
	l.clients.use(l.routes(after))
	for key, w := range l.applied {
		if l.interrupted[key] {
			continue
		}
		was, is := runningOf(before.instancesOf(w.name)), runningOf(after.instancesOf(w.name))
		if !slices.Equal(was, is) {
			l.t.Errorf("%s runs %q, but has run %q", w.name, is, was)
		}
		if len(is) > 0 {
			l.answers(w.name)
		}
	}
	l.noWriteIsLost(after)
	if l.t.Failed() {
		l.t.FailNow()
	}
}

func runningOf(instances []incus.Instance) (names []string) {
	for _, i := range instances {
		if i.Running() {
			names = append(names, i.Name)
		}
	}
	return names
}

// noSecretIsShown looks for secretWord, also within the Base64 that HealthCheck prints.
func (l *life) noSecretIsShown(run Run) {
	encoded := base64.StdEncoding.EncodeToString([]byte("user:" + secretWord))[8:]
	for line := range strings.Lines(run.String() + "\n" + run.Log) {
		if strings.Contains(line, secretWord) || strings.Contains(line, encoded) {
			l.t.Errorf("the output has a secret: %s", line)
		}
	}
}

// failsOnlyForAReason: what the plan has passed, the apply does, unless the life is in its way or the user has a choice to make.
func (l *life) failsOnlyForAReason(run Run) {
	if run.Killed || l.poolIsFull {
		return
	}
	for _, m := range run.Applied {
		w := l.home.find(m.Resource)
		foretold := run.warns(m.Resource, "Update will fail")
		if m.Error && !hasAdvice(m) && !foretold && (w == nil || !l.hasTrouble(w)) {
			l.t.Errorf("%s has failed without a reason: %s", m.Resource, m.Title)
		}
	}
}

func (l *life) hasTrouble(w *workload) bool {
	flawed := slices.ContainsFunc(w.services, func(s service) bool {
		if s.tag == "latest" {
			return l.latest[s.repository].flaw != Sound
		}
		return cmp.Or(tags[s.tag], majors[s.tag]) != Sound
	})
	upstream := l.home.upstreamOf(w)
	lacksUpstream := upstream != nil && (upstream.stopped || l.interrupted[upstream.key()])
	// The plan has no agent yet, so only the apply can compare the backup with the configuration.
	unseen := l.recovering[w.key()] != nil
	mayGetFlawedBuild := w.follows && strings.Contains(w.restorePoint, "interrupted-") // the build that has written that data
	return flawed || mayGetFlawedBuild || lacksUpstream || unseen || l.interrupted[w.key()]
}

// noVersionIsForced: a major version converts the data, so only the user starts it.
func (l *life) noVersionIsForced(now sight) {
	started := buildsIn(l.server.Folder(StartsFile))
	for _, i := range now.instances {
		started = append(started, BuildOf(i))
	}
	for _, b := range started {
		number, _, _ := strings.Cut(b.Version, ".")
		accepted := max(l.accepted[b.Repository], 1)
		if major, _ := strconv.Atoi(number); major > accepted {
			l.t.Errorf("%s %s has started on the data, but the user has accepted only version %d", b.Repository, b.Version, accepted)
			return
		}
	}
}

var anyDuration = regexp.MustCompile(`[0-9.]+ ?m?s\b`)

// noWarningIsFolded: the CLI shows only the first warning of each title.
func (l *life) noWarningIsFolded(messages []Message) {
	shown := map[string]string{}
	for _, m := range messages {
		text := anyDuration.ReplaceAllString(m.Text, "")
		if first, has := shown[m.Title]; has && first != text && !m.Error {
			l.t.Errorf("two warnings have the title %q", m.Title)
		}
		shown[m.Title] = text
	}
}
