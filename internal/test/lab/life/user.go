package life

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file simulates the user, who runs `terraform apply`, follows the advice in the error messages, and reverts changes that are rejected.

// maxApplies is the maximum number of applies that the user attempts for one change.
const maxApplies = 8

// tryChange applies a change to the configuration, and usually follows the advice in any errors. The apply need not succeed, and one in five is set up
// to be killed. Afterwards, the user reverts to the configuration before if every plan failed, and moves away from faulty images.
func (l *life) tryChange(before *home, c Command) {
	if l.oneIn(5) {
		c.KillAt = 1 + l.rng.IntN(45)
	}
	run := l.applyOnce(c)
	onlyPlansFailed := run.planFailed()
	for applies := 1; applies < maxApplies && !run.Killed && !l.oneIn(4) && l.followAdvice(run, &c); applies++ {
		if !run.planFailed() {
			c.Replace = ""
		}
		run = l.applyOnce(c)
		onlyPlansFailed = onlyPlansFailed && run.planFailed()
	}

	if onlyPlansFailed {
		l.home = before
	}
	for _, w := range l.home.workloads {
		w.restorePoint = ""
		for n, s := range w.services {
			if flaw, known := flawByTag[s.tag]; known && flaw != Sound {
				w.services[n].tag = "1.1.0"
			}
			if flawByMajor[s.tag] == Broken {
				w.services[n].tag = before.find(w.key()).database().tag
			}
		}
	}
}

// applyUntilSuccess applies the whole configuration until that succeeds, after replacing faulty builds of followed tags. It ends the test unless each
// failure comes with advice, or rejects a change that the user can revert.
func (l *life) applyUntilSuccess(c Command) {
	for _, repository := range followedRepositories {
		if r := l.latest[repository]; r.flaw != Sound {
			l.push(repository, r.nextMinor())
		}
	}

	var run Run
	for range maxApplies {
		interrupted := l.isInterrupted()
		run = l.applyOnce(c)
		if !run.failed() {
			return
		}
		if !run.planFailed() {
			c.Imports = nil
		}
		mayRetry := interrupted && asksToApplyAgain(run)
		if !l.followAdvice(run, &c) && !l.revertRejectedChanges(run) && !mayRetry {
			break
		}
	}
	l.t.Fatalf("the user can't apply the home:\n%s", run)
}

func asksToApplyAgain(run Run) bool {
	return strings.Contains(strings.ToLower(textOf(run.errors())), "apply again")
}

// revertRejectedChanges resets each workload whose change was rejected to its last working configuration. It reports whether it reset any.
func (l *life) revertRejectedChanges(run Run) (done bool) {
	for _, m := range run.errors() {
		w := l.home.find(m.Resource)
		former := cmp.Or(l.fallback[m.Resource], l.applied[m.Resource]) // a workload that was created stopped has no fallback
		// A stopped service has no replicas, so the provider rejects replicas that share a volume only when the user starts them.
		isRejected := isRefusal(m) || strings.Contains(m.Text, "several replicas would write to")
		if !isRejected || w == nil || former == nil {
			continue
		}
		l.t.Logf("  the user gives up the changes of %s", w.name)
		next := former.clone()
		next.name = w.name
		next.restore = w.restore
		next.stopped = w.stopped
		next.backupTo = w.backupTo
		l.home.put(next)
		done = true
	}
	return done
}

func isRefusal(m Message) bool { return strings.HasPrefix(m.Title, "Change refused") }

// Patterns for the advice in the provider's error messages.
var (
	adviceToStartEmpty  = regexp.MustCompile(`overrides = \{ "([^"]+)" = \{ start_empty = \["([^"]+)"\]`)
	adviceWithoutBackup = regexp.MustCompile(`has none of its volumes|If the folder still has its files`)
	adviceToRestore     = regexp.MustCompile(`[Ss]et backup\.restore = "(\w+)"`)
)

const (
	adviceToImport = "`terraform import "
	adviceToChoose = "Set backup.restore to the ID that you want"
)

// hasAdvice reports whether an error asks the user to set start_empty, to choose a backup, or to import the resource.
func hasAdvice(m Message) bool {
	has := func(advice string) bool { return strings.Contains(m.Text, advice) }
	return adviceToStartEmpty.MatchString(m.Text) || adviceToRestore.MatchString(m.Text) || has(adviceToImport) || has(adviceToChoose)
}

// followAdvice changes the configuration or the command c as the errors of run advise. It reports whether there was any advice to follow.
func (l *life) followAdvice(run Run, c *Command) (done bool) {
	for _, m := range run.errors() {
		if w := l.home.find(m.Resource); w != nil && l.followAdviceOf(m, w, c) {
			done = true
		}
	}
	return done
}

// followAdviceOf follows the advice in one error about w, and reports whether it recognized any.
func (l *life) followAdviceOf(m Message, w *workload, c *Command) bool {
	upstream := l.home.upstreamOf(w)
	switch {
	case adviceToStartEmpty.MatchString(m.Text):
		for _, advice := range adviceToStartEmpty.FindAllStringSubmatch(m.Text, -1) {
			w.startEmpty = append(w.startEmpty, [2]string{advice[1], advice[2]})
		}
	case adviceOnMajor.MatchString(m.Text) && w.database() != nil:
		w.database().tag = adviceOnMajor.FindStringSubmatch(m.Text)[1]
	case strings.Contains(m.Text, adviceToImport):
		c.Imports = append(c.Imports, w.key())
	case strings.Contains(m.Text, adviceToChoose):
		w.restore = l.chooseBackup(m, w)
	case adviceToRestore.MatchString(m.Text):
		w.restore = adviceToRestore.FindStringSubmatch(m.Text)[1]
	case adviceWithoutBackup.MatchString(m.Text) && l.recovering[w.key()] == nil: // this error or an earlier one has suggested "none"
		w.restore = "none"
	case upstream != nil && upstream.stopped && strings.Contains(m.Text, upstream.name+"-db"):
		upstream.stopped = false
	default:
		return false
	}
	return true
}

// chooseBackup returns the ID of the newest backup that the error lists.
func (l *life) chooseBackup(m Message, w *workload) string {
	for _, b := range l.server.Backups(l.destination(w.backupTo[0])) {
		if b.Owner == w.name && strings.Contains(m.Text, b.ID) {
			return b.ID
		}
	}
	l.t.Fatalf("the error asks for an ID, but names no backup of %s:\n%s", w.name, m.Text)
	return ""
}

// applyOnce runs one apply of the current configuration and checks the invariants.
func (l *life) applyOnce(c Command) Run {
	l.server.Wait(lockTTL)
	l.writeFiles()
	c.Resources = l.resources()
	c.Drained = l.drained
	before := l.observe()
	l.acceptNewInstallations(c, before)
	l.clients.setRoutes(l.routes(before))

	run := l.server.Apply(c)
	l.t.Logf("  apply %q (imports %q, kill at %d): %s", c.Target, c.Imports, c.KillAt, run.outcome())

	l.checkInvariants(c, run, before)
	return run
}

// acceptNewInstallations marks the current major version of a followed tag as accepted if the command installs the workload from scratch, without data
// or a backup. Volumes that a killed installation left behind don't count as data, as long as no client has reached them.
func (l *life) acceptNewInstallations(c Command, now observation) {
	for _, r := range c.Covered() {
		w := l.home.find(r.Name)
		if w == nil || slices.ContainsFunc(now.instancesOf(w.name), isActive) || l.recovering[r.Name] != nil {
			continue
		}
		if !now.hasVolumeOf(w.name) {
			l.volumesUnused[r.Name] = true
		}
		if !w.followsTags || !l.volumesUnused[r.Name] {
			continue
		}
		repository := w.services[0].repository
		l.acceptedMajor[repository] = l.latest[repository].major
	}
}

// mayHaveClients reports whether clients may have written data through an instance. The first candidate of an App doesn't count until it is promoted,
// because its volumes are deleted with it.
func mayHaveClients(i incus.Instance) bool { return isActive(i) || i.Config[app.KeyStack] != "" }

// recordOutcome updates the user's knowledge after an apply.
func (l *life) recordOutcome(c Command, run Run, now observation) {
	succeeded := c.succeeded(run)
	for _, r := range c.Covered() {
		w := l.home.find(r.Name)
		if w == nil || slices.ContainsFunc(now.instancesOf(w.name), mayHaveClients) {
			delete(l.volumesUnused, r.Name)
		}

		switch {
		case run.Killed, l.poolIsFull && len(run.Applied) > 0 && !slices.Contains(succeeded, r.Name):
			l.interrupted[r.Name] = true
			l.backupMayFail[r.Name] = true
		case slices.Contains(succeeded, r.Name) && (w == nil || !w.stopped): // stopping does not finish an interrupted update
			l.interrupted[r.Name] = false
			l.backupMayFail[r.Name] = false
		case slices.Contains(succeeded, r.Name) && l.applied[r.Name] != nil && !l.applied[r.Name].stopped:
			hadNoBackup := len(w.backupTo) == 0 && l.interrupted[r.Name] // so the provider had no reason to warn
			l.backupMayFail[r.Name] = hadNoBackup || run.hasMessage(r.Name, "No backup until the next start")
		}
	}

	for _, key := range succeeded {
		w := l.home.find(key)
		if w == nil {
			continue
		}
		delete(l.messagesSeen, key)
		delete(l.recovering, key)
		w.restorePoint = ""
		w.restore = ""
		l.applied[key] = w.clone()
		if !w.stopped {
			w.startEmpty = nil
			l.fallback[key] = w.clone()
		}
	}

	for key, w := range l.applied {
		if len(now.instancesOf(w.name)) == 0 {
			delete(l.applied, key)
		}
	}
}
