package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file decides which troubles are news.

const (
	// shortQuiet is how long a subject must be well for its trouble to be over. The report still takes less than two minutes.
	shortQuiet = 70 * time.Second
	// longQuiet takes its place for a trouble that flaps.
	longQuiet = 30 * time.Minute
)

func (t Alert) isOfCheck() bool { return t.Kind == sick || t.Kind == pageless }

func (t Alert) flaps() bool { return t.Relapses >= 2 }

// quiet returns how long a trouble must be gone.
func (t Alert) quiet() time.Duration {
	switch {
	case t.flaps():
		return longQuiet
	case slices.Contains([]kind{crashing, full, interrupted, unsaved}, t.Kind): // these have margins of their own, or end for good
		return 0
	}
	return shortQuiet
}

// note returns the reports that follow from a look. The beginnings come first, so that a receiver doesn't turn green in between.
func (l *AlertState) note(seen sight, now time.Time) (reports []Report) {
	maps.DeleteFunc(l.suspected, func(subject string, t Alert) bool { return seen.troubles[subject].Kind != t.Kind })
	maps.DeleteFunc(l.ended, func(_ string, t Alert) bool { return now.Sub(t.gone) > longQuiet })

	for _, subject := range slices.Sorted(maps.Keys(seen.troubles)) {
		if l.begins(subject, seen.troubles[subject], now) {
			reports = append(reports, Report{Text: l.Open[subject].String(), Left: len(l.Open)})
		}
	}

	for _, subject := range slices.Sorted(maps.Keys(l.Open)) {
		if l.ends(subject, seen, now) {
			t := l.ended[subject]
			headline, _, _ := strings.Cut(t.Text, ". ")
			reports = append(reports, Report{Text: fmt.Sprintf("RESOLVED at %s: %s.", backup.When(t.gone), headline), Ends: true, Left: len(l.Open)})
		}
	}
	return reports
}

// begins opens a trouble that has lasted long enough, and reports whether that is news.
func (l *AlertState) begins(subject string, t Alert, now time.Time) bool {
	open, isOpen := l.Open[subject]
	if open.Kind == t.Kind {
		open.Calm = t.Calm
		l.Open[subject] = open
		return false
	}

	t.Since = cmp.Or(l.suspected[subject].Since, now)
	l.suspected[subject] = t
	if now.Sub(t.Since) < t.grace {
		return false
	}
	delete(l.suspected, subject)

	if isOpen {
		t.Told = slices.Compact(slices.Sorted(slices.Values(append(open.Told, open.Kind))))
		t.Relapses = open.Relapses
	} else if last := l.ended[subject]; last.isOfCheck() && t.isOfCheck() {
		t.Relapses = last.Relapses + 1
	}
	if t.flaps() {
		t.Text += fmt.Sprintf(". This keeps coming back, so the next report follows after %.0f calm minutes", longQuiet.Minutes())
	}
	l.Open[subject] = t
	return !slices.Contains(t.Told, t.Kind)
}

// ends closes a trouble that has been gone for long enough.
func (l *AlertState) ends(subject string, seen sight, now time.Time) bool {
	t := l.Open[subject]
	t.gone = cmp.Or(t.gone, now)
	if _, lasts := seen.troubles[subject]; lasts || seen.hides(t) {
		t.gone = time.Time{}
	}
	l.Open[subject] = t
	if t.gone.IsZero() || now.Sub(t.gone) < t.quiet() {
		return false
	}

	delete(l.Open, subject)
	l.ended[subject] = t
	return true
}
