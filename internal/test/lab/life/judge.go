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

// This file contains the invariants that are checked after every apply. A write is called live if it is in a mount of a workload's instance, where the
// application can see it, and not just in a restore point or an unmounted volume.

// checkInvariants checks the result of one apply, and ends the test if an invariant is violated. It also updates the user's knowledge and the clients'
// routes. before is the server's state before the apply.
func (l *life) checkInvariants(c Command, run Run, before observation) {
	succeeded := c.succeeded(run)
	for _, m := range run.messages() {
		l.messagesSeen[m.Resource] = append(l.messagesSeen[m.Resource], m)
	}
	for _, key := range succeeded {
		l.expectRestoredAndImportedWrites(key)
	}
	after := l.observe()

	l.checkNoSecretShown(run)
	l.checkNoWarningHidden(run.Planned)
	l.checkNoWarningHidden(run.Applied)
	l.checkFailuresExplained(run)
	l.checkNoUnacceptedMajor(after)
	l.checkRestorePoints(run, before, after)
	l.checkPlanMatchesApply(c, run, before, after)
	l.checkAdoptedFolderUnchanged(c, before, after)
	l.checkDatabaseNotRestarted(c, run, before, after)
	l.checkNoWriteLost(after)
	if !run.Killed && !run.planFailed() {
		l.checkWritesStayLive(c, run, after)
	}

	l.recordOutcome(c, run, after)
	l.clients.setRoutes(l.routes(after))
	for _, key := range succeeded {
		if w := l.home.find(key); w != nil {
			l.checkRunsAsConfigured(w, after)
		}
	}
	if l.t.Failed() {
		l.t.Fatalf("the messages were:\n%s", run)
	}
}

// expectRestoredAndImportedWrites adds the writes that a successful apply has restored from a backup or imported from an archive to those that must not
// be lost.
func (l *life) expectRestoredAndImportedWrites(key string) {
	w := l.home.find(key)
	if w == nil {
		return
	}
	if b := l.recovering[key]; b != nil {
		for text := range b.writes {
			if !w.hasVolumes() && !strings.Contains(text, Album) && !strings.Contains(text, Library) {
				continue // a workload without volumes only gets its server folders restored
			}
			l.clients.expectWrite(text, w.name)
			l.announcedRemovals[text] = l.announcedRemovals[text] || !b.live[text]
		}
	}
	for _, m := range w.mounts() {
		if m.imported != "" && !l.imported[m.imported] && !w.stopped {
			l.imported[m.imported] = true
			l.clients.expectWrite(m.imported, w.name)
		}
	}
}

// firstFew sorts texts and returns at most eight of them, to keep a failure message short.
func firstFew(texts []string) []string {
	slices.Sort(texts)
	return texts[:min(len(texts), 8)]
}

// checkNoWriteLost checks that each acknowledged write is still in a volume, a server folder or a restore point.
func (l *life) checkNoWriteLost(now observation) {
	owed := l.clients.acknowledgedWrites()
	var lost []string
	for text := range now.acknowledged {
		if owed[text] != "" && !now.contains(text) {
			lost = append(lost, text)
		}
	}
	if len(lost) > 0 {
		l.t.Errorf("%d acknowledged writes are lost, such as %s", len(lost), firstFew(lost))
	}
}

// checkWritesStayLive checks that a write is live unless the user's own edit has removed it, and a plan has said so. No rollback may remove one.
func (l *life) checkWritesStayLive(c Command, run Run, now observation) {
	succeeded := c.succeeded(run)
	var silent []string
	for text, owner := range now.acknowledged {
		key := keyOf(owner)
		w := l.home.find(key)
		unfinished := (l.interrupted[key] || l.poolIsFull) && !slices.Contains(succeeded, key)

		switch {
		case now.live[text]:
			delete(l.announcedRemovals, text)
		case l.announcedRemovals[text], !now.contains(text): // already announced, or left to checkNoWriteLost
		case w == nil: // the plan showed that the resource is destroyed
			l.announcedRemovals[text] = true
		case unfinished, len(now.instancesOf(w.name)) == 0 && w.name == owner: // checked after a later apply
		case l.wasGivenUp(key, text, now):
			l.announcedRemovals[text] = true
		default:
			silent = append(silent, text)
		}
	}
	if len(silent) > 0 {
		l.t.Errorf("%d writes have left their application although the user has not given them up, such as %s, which is in %s",
			len(silent), firstFew(silent), now.locationsOf(firstFew(silent)[0]))
	}
}

// wholeDataChangeTitle matches the titles of warnings that announce a change to all data of a workload.
var wholeDataChangeTitle = regexp.MustCompile(`^(Data will be restored|The renamed \w+ starts without data)`)

// wasGivenUp reports whether a warning of the resource since its last successful apply has announced a change to all data, or has named a volume that
// contains the write and is no longer mounted. A restore point doesn't count, because that is where a rollback would keep the writes that it removes.
func (l *life) wasGivenUp(key, text string, now observation) bool {
	places := slices.DeleteFunc(now.locationsOf(text), func(name string) bool { return now.points[name] != nil && now.volumes[name] == nil })
	for _, m := range l.messagesSeen[key] {
		words := strings.FieldsFunc(m.Text, func(r rune) bool { return strings.ContainsRune(" \n\"`,:;()/", r) })
		isLocation := func(word string) bool { return slices.Contains(places, strings.TrimSuffix(word, ".")) }
		if wholeDataChangeTitle.MatchString(m.Title) || slices.ContainsFunc(words, isLocation) {
			return true
		}
	}
	return false
}

// checkRunsAsConfigured checks, after a successful apply, that exactly the configured replicas run, have their mounts and accept writes.
func (l *life) checkRunsAsConfigured(w *workload, now observation) {
	want, running := map[string]int{}, map[string]int{}
	for _, s := range w.services {
		if !w.stopped && (w.stoppedService == "" || s.name != w.stoppedService) {
			want[s.name] = s.replicas
		}
	}
	for _, i := range now.instancesOf(w.name) {
		if i.Running() {
			running[i.Config[app.KeyService]]++
			l.checkMounts(w, i)
		}
	}
	if former := now.instancesOf(alternateName(w.name)); len(former) > 0 {
		l.t.Errorf("%s is left of the former name of %s", former[0].Name, w.name)
	}
	if !maps.Equal(running, want) {
		l.t.Errorf("%s runs the services %v, want %v", w.name, running, want)
	}
	if !w.stopped {
		l.checkRoutesRespond(w.name)
	}
}

func (l *life) checkMounts(w *workload, i incus.Instance) {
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

// checkRoutesRespond checks that a workload acknowledges a write on each of its routes. It checks nothing while the pool is full.
func (l *life) checkRoutesRespond(owner string) {
	const tries = 20 // a name may take a moment to resolve, and an application to start after a boot
	for _, r := range l.clients.currentRoutes() {
		answered := r.owner != owner || l.poolIsFull
		for n := 0; n < tries && !answered; n++ {
			answered = l.clients.send(r)
		}
		if !answered {
			l.t.Errorf("%s doesn't answer by %s for %s", r.Instance, r.Way, r.File)
		}
	}
}

// checkRunsAsBefore checks that after a reboot or a node outage, the same instances run as before, and that no write is lost.
func (l *life) checkRunsAsBefore(before, after observation) {
	l.clients.setRoutes(l.routes(after))
	for key, w := range l.applied {
		if l.interrupted[key] {
			continue
		}
		runningBefore, runningAfter := runningNames(before.instancesOf(w.name)), runningNames(after.instancesOf(w.name))
		if !slices.Equal(runningBefore, runningAfter) {
			l.t.Errorf("%s runs %q, but has run %q", w.name, runningAfter, runningBefore)
		}
		if len(runningAfter) > 0 {
			l.checkRoutesRespond(w.name)
		}
	}
	l.checkNoWriteLost(after)
	if l.t.Failed() {
		l.t.FailNow()
	}
}

func runningNames(instances []incus.Instance) (names []string) {
	for _, i := range instances {
		if i.Running() {
			names = append(names, i.Name)
		}
	}
	return names
}

// checkNoSecretShown searches all output for secretMarker, as plain text and in the Base64 form that HealthCheck prints.
func (l *life) checkNoSecretShown(run Run) {
	encoded := base64.StdEncoding.EncodeToString([]byte("user:" + secretMarker))[8:]
	for line := range strings.Lines(run.String() + "\n" + run.Log) {
		if strings.Contains(line, secretMarker) || strings.Contains(line, encoded) {
			l.t.Errorf("the output has a secret: %s", line)
		}
	}
}

// checkFailuresExplained checks that an apply whose plan succeeded does not fail without a reason. Acceptable reasons are a fault that the test has
// injected, a failure that the plan predicted, and an error that asks the user to make a choice.
func (l *life) checkFailuresExplained(run Run) {
	if run.Killed || l.poolIsFull {
		return
	}
	for _, m := range run.Applied {
		w := l.home.find(m.Resource)
		predicted := run.hasMessage(m.Resource, "Update will fail")
		if m.Error && !hasAdvice(m) && !predicted && (w == nil || !l.mayFail(w)) {
			l.t.Errorf("%s has failed without a reason: %s", m.Resource, m.Title)
		}
	}
}

// mayFail reports whether the test has given the workload's apply a reason to fail, such as a faulty image or a stopped upstream.
func (l *life) mayFail(w *workload) bool {
	flawed := slices.ContainsFunc(w.services, func(s service) bool {
		if s.tag == "latest" {
			return l.latest[s.repository].flaw != Sound
		}
		return cmp.Or(flawByTag[s.tag], flawByMajor[s.tag]) != Sound
	})
	upstream := l.home.upstreamOf(w)
	lacksUpstream := upstream != nil && (upstream.stopped || l.interrupted[upstream.key()])
	// On a new server, no backup agent exists at plan time, so only the apply can compare the backup with the configuration.
	isRecovering := l.recovering[w.key()] != nil
	// A restore point of an interrupted update brings back the build that wrote its data, which may be faulty.
	mayGetFlawedBuild := w.followsTags && strings.Contains(w.restorePoint, "interrupted-")
	return flawed || mayGetFlawedBuild || lacksUpstream || isRecovering || l.interrupted[w.key()]
}

// checkNoUnacceptedMajor checks that no major version has started unless the user accepted it, because a new major version converts the data.
func (l *life) checkNoUnacceptedMajor(now observation) {
	started := buildsIn(l.server.Folder(StartsFile))
	for _, i := range now.instances {
		started = append(started, BuildOf(i))
	}
	for _, b := range started {
		number, _, _ := strings.Cut(b.Version, ".")
		accepted := max(l.acceptedMajor[b.Repository], 1)
		if major, _ := strconv.Atoi(number); major > accepted {
			l.t.Errorf("%s %s has started on the data, but the user has accepted only version %d", b.Repository, b.Version, accepted)
			return
		}
	}
}

var durationPattern = regexp.MustCompile(`[0-9.]+ ?m?s\b`)

// checkNoWarningHidden checks that warnings with the same title have the same text, apart from durations. The Terraform CLI shows only the first warning
// with each title.
func (l *life) checkNoWarningHidden(messages []Message) {
	shown := map[string]string{}
	for _, m := range messages {
		text := durationPattern.ReplaceAllString(m.Text, "")
		if first, has := shown[m.Title]; has && first != text && !m.Error {
			l.t.Errorf("two warnings have the title %q", m.Title)
		}
		shown[m.Title] = text
	}
}
