package life

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file has what goes wrong between two applies, and the rules for the monitor.

// Monitored is a Server whose home has a homelabops_monitor.
type Monitored interface {
	// Listen lets the monitor work for a time. It returns the reports that have arrived since the last call.
	Listen(time.Duration) []string
	// Afflict gives an instance a trouble, until the function is called. An apply repairs one that is Dead.
	Afflict(instance string, with Trouble) (cure func())
}

// Trouble is how the monitor ends its report about an instance.
type Trouble string

// The troubles.
const (
	Dead     Trouble = "is stopped"
	Sick     Trouble = "is unhealthy"
	Crashing Trouble = "keeps crashing"
)

const (
	monitorType = "homelabops_monitor"
	// reportLimit is how long a report may take.
	reportLimit = 2 * time.Minute
	// flapLimit is how much longer the end of a third sickness may take.
	flapLimit = 30 * time.Minute
)

func (l *life) monitorResource() []Resource {
	if _, is := l.server.(Monitored); !is {
		return nil
	}
	return []Resource{{Type: monitorType, Name: "monitor", Arguments: arguments{"name": "home", "ping_url": "https://ping.example.net/" + secretWord}}}
}

// trouble lets an instance die, fall sick or keep crashing. The monitor must report that once, and then its end.
func (l *life) trouble() bool {
	server, is := l.server.(Monitored)
	if !is {
		return false
	}
	l.settle(Command{})
	l.listen("")

	serving := slices.DeleteFunc(l.look().instances, func(i incus.Instance) bool { return !i.Running() || i.Config[app.KeyService] == "side" })
	if len(serving) == 0 {
		return true
	}
	victim, kind := pick(l, serving...).Name, pick(l, Dead, Sick, Crashing)
	headline := victim + " " + string(kind)
	l.t.Log(headline)

	cure := server.Afflict(victim, kind)
	l.listen(headline)
	if !l.reported[headline] {
		l.t.Fatalf("the monitor has not reported that %s", headline)
	}
	l.listen(headline)

	cure()
	l.settle(Command{})
	l.listen("")
	l.listen("") // crashes are over when an instance has run for longer than they have taken
	if kind == Sick {
		l.sicknesses++
	}
	for waited := time.Duration(0); l.sicknesses > 2 && l.reported[headline] && waited < flapLimit; waited += reportLimit {
		l.listen("")
	}
	if l.reported[headline] {
		l.t.Fatalf("the monitor has not reported the end of %q", headline)
	}
	return true
}

// listen judges the reports of the next minutes: each has a cause, and none repeats what the user knows. present is the trouble of the event.
func (l *life) listen(present string) {
	server, is := l.server.(Monitored)
	if !is {
		return
	}

	for _, report := range server.Listen(reportLimit) {
		l.t.Log("  ", report)
		_, text, _ := strings.Cut(report, "UTC: ")
		headline, _, _ := strings.Cut(strings.TrimSuffix(text, "."), ". ")
		begins := strings.HasPrefix(report, "PROBLEM")

		switch {
		case strings.Contains(report, secretWord):
			l.t.Fatal("the report has a secret")
		case begins == l.reported[headline]:
			l.t.Fatal("the report is no news")
		case begins && l.hasShrunk(headline):
			l.shrunk[headline] = true
		case begins && headline != present && !l.explains(headline):
			l.t.Fatal("the report has no cause")
		}
		l.reported[headline] = begins
	}
}

// explains reports whether a headline is about a resource whose apply was interrupted, or whose backups the user expects to fail.
func (l *life) explains(headline string) bool {
	words := strings.FieldsFunc(headline, func(r rune) bool { return strings.ContainsRune(" -.", r) })
	return slices.ContainsFunc(words, func(name string) bool {
		key := keyOf(name)
		wasRemoved := l.fallback[key] != nil && l.home.find(key) == nil
		isBeingDestroyed := wasRemoved && strings.HasSuffix(headline, " was interrupted")
		lacksBackup := l.excused[key] || l.missed[key]
		return l.interrupted[key] || isBeingDestroyed || (lacksBackup && words[0] == "backup")
	})
}

// hasShrunk reports whether a headline says that a backup has lost data, and it indeed lacks a write of an earlier one.
// Other rules judge why that write has left its application. The report ends only if the user accepts the loss.
func (l *life) hasShrunk(headline string) bool {
	newest := map[string]*saved{} // by repository
	for _, b := range l.backups {
		if !strings.HasSuffix(headline, " of "+b.Owner+" has lost most of its data") {
			continue
		}
		if newest[b.repository] == nil {
			newest[b.repository] = b
		}

		for text := range b.writes {
			if !newest[b.repository].writes[text] {
				return true
			}
		}
	}
	return false
}

// nothingIsOpen: when the whole home serves and is backed up, the monitor has reported the end of each trouble.
func (l *life) nothingIsOpen() {
	l.listen("")
	for _, headline := range slices.Sorted(maps.Keys(l.reported)) {
		if l.reported[headline] && !l.shrunk[headline] {
			l.t.Errorf("the monitor has not reported the end of %q", headline)
		}
	}
}
