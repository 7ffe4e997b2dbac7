package life

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file is the user, who applies, and does what the errors say.

// mostApplies is how often the user applies for one change.
const mostApplies = 8

// try applies a change of the home. One in five is killed. The user undoes a change that the plan refuses, and a version that fails.
func (l *life) try(before *home, c Command) {
	if l.oneIn(5) {
		c.KillAt = 1 + l.dice.IntN(45)
	}
	run := l.applyOnce(c)
	untouched := run.refused()
	for applies := 1; applies < mostApplies && !run.Killed && !l.oneIn(4) && l.followAdvice(run, &c); applies++ {
		if !run.refused() {
			c.Replace = ""
		}
		run = l.applyOnce(c)
		untouched = untouched && run.refused()
	}

	if untouched {
		l.home = before
	}
	for _, w := range l.home.workloads {
		w.restorePoint = ""
		for n, s := range w.services {
			if flaw, known := tags[s.tag]; known && flaw != Sound {
				w.services[n].tag = "1.1.0"
			}
			if majors[s.tag] == Broken {
				w.services[n].tag = before.find(w.key()).database().tag
			}
		}
	}
}

// settle applies the whole home until that succeeds. Each error before must say what to do, or refuse a change that the user can give up.
func (l *life) settle(c Command) {
	for _, repository := range followed {
		if r := l.latest[repository]; r.flaw != Sound {
			l.push(repository, r.nextMinor())
		}
	}

	var run Run
	for range mostApplies {
		interrupted := l.isInterrupted()
		run = l.applyOnce(c)
		if !run.failed() {
			return
		}
		if !run.refused() {
			c.Imports = nil
		}
		repeats := interrupted && asksToApplyAgain(run)
		if !l.followAdvice(run, &c) && !l.giveUp(run) && !repeats {
			break
		}
	}
	l.t.Fatalf("the user can't apply the home:\n%s", run)
}

func asksToApplyAgain(run Run) bool {
	return strings.Contains(strings.ToLower(textOf(run.errors())), "apply again")
}

// giveUp returns each refused workload to its fallback. It reports whether there was one.
func (l *life) giveUp(run Run) (done bool) {
	for _, m := range run.errors() {
		w := l.home.find(m.Resource)
		former := cmp.Or(l.fallback[m.Resource], l.applied[m.Resource]) // one that was created stopped has no fallback
		if !isRefusal(m) || w == nil || former == nil {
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

var (
	adviceToStartEmpty  = regexp.MustCompile(`overrides = \{ "([^"]+)" = \{ start_empty = \["([^"]+)"\]`)
	adviceWithoutBackup = regexp.MustCompile(`has none of its volumes|If the folder still has its files`)
	adviceToRestore     = regexp.MustCompile(`[Ss]et backup\.restore = "(\w+)"`)
)

const (
	adviceToImport = "`terraform import "
	adviceToChoose = "Set backup.restore to the ID that you want"
)

func hasAdvice(m Message) bool {
	has := func(advice string) bool { return strings.Contains(m.Text, advice) }
	return adviceToStartEmpty.MatchString(m.Text) || adviceToRestore.MatchString(m.Text) || has(adviceToImport) || has(adviceToChoose)
}

// followAdvice reports whether an error has told the user what to change.
func (l *life) followAdvice(run Run, c *Command) (done bool) {
	for _, m := range run.errors() {
		if w := l.home.find(m.Resource); w != nil && l.follow(m, w, c) {
			done = true
		}
	}
	return done
}

func (l *life) follow(m Message, w *workload, c *Command) bool {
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
	case adviceWithoutBackup.MatchString(m.Text) && l.recovering[w.key()] == nil: // this error or an earlier one has offered that
		w.restore = "none"
	case upstream != nil && upstream.stopped && strings.Contains(m.Text, upstream.name+"-db"):
		upstream.stopped = false
	default:
		return false
	}
	return true
}

// chooseBackup returns the newest of the backups that an error lists.
func (l *life) chooseBackup(m Message, w *workload) string {
	for _, b := range l.server.Backups(l.destination(w.backupTo[0])) {
		if b.Owner == w.name && strings.Contains(m.Text, b.ID) {
			return b.ID
		}
	}
	l.t.Fatalf("the error asks for an ID, but names no backup of %s:\n%s", w.name, m.Text)
	return ""
}

// applyOnce applies the home, and judges the outcome.
func (l *life) applyOnce(c Command) Run {
	l.server.Wait(lockTime)
	l.writeFiles()
	c.Resources = l.resources()
	c.Drained = l.drained
	before := l.look()
	l.acceptNewInstallations(c, before)
	l.clients.use(l.routes(before))

	run := l.server.Apply(c)
	l.t.Logf("  apply %q (imports %q, kill at %d): %s", c.Target, c.Imports, c.KillAt, run.outcome())

	l.judge(c, run, before)
	return run
}

// acceptNewInstallations: whoever installs a tag without data or a backup asks for its present version. A killed installation can leave
// volumes that no client has reached.
func (l *life) acceptNewInstallations(c Command, now sight) {
	for _, r := range c.Covered() {
		w := l.home.find(r.Name)
		if w == nil || slices.ContainsFunc(now.instancesOf(w.name), isActive) || l.recovering[r.Name] != nil {
			continue
		}
		if !now.hasVolumeOf(w.name) {
			l.unused[r.Name] = true
		}
		if !w.follows || !l.unused[r.Name] {
			continue
		}
		repository := w.services[0].repository
		l.accepted[repository] = l.latest[repository].major
	}
}

// mayHaveClients: the volumes of an App's first candidate are deleted with it.
func mayHaveClients(i incus.Instance) bool { return isActive(i) || i.Config[app.KeyStack] != "" }

// remember records the outcome of a run.
func (l *life) remember(c Command, run Run, now sight) {
	succeeded := c.succeeded(run)
	for _, r := range c.Covered() {
		w := l.home.find(r.Name)
		if w == nil || slices.ContainsFunc(now.instancesOf(w.name), mayHaveClients) {
			delete(l.unused, r.Name)
		}

		switch {
		case run.Killed, l.poolIsFull && len(run.Applied) > 0 && !slices.Contains(succeeded, r.Name):
			l.interrupted[r.Name] = true
			l.excused[r.Name] = true
		case slices.Contains(succeeded, r.Name) && (w == nil || !w.stopped): // a stop ends no interrupted update
			l.interrupted[r.Name] = false
			l.excused[r.Name] = false
		case slices.Contains(succeeded, r.Name) && l.applied[r.Name] != nil && !l.applied[r.Name].stopped:
			hadNoBackup := len(w.backupTo) == 0 && l.interrupted[r.Name] // so there was nothing to warn of
			l.excused[r.Name] = hadNoBackup || run.warns(r.Name, "No backup until the next start")
		}
	}

	for _, key := range succeeded {
		w := l.home.find(key)
		if w == nil {
			continue
		}
		delete(l.heard, key)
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
