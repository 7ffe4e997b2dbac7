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

// This file opens and closes alerts, based on the results of successive polls. A problem must last for its grace period before it is reported, and
// must be gone for a while before it counts as resolved, so that an unstable service doesn't flood the user with reports. The file does no I/O.

const (
	// defaultResolveDelay is how long a subject must be healthy before its alert ends. The report still arrives within two minutes.
	defaultResolveDelay = 70 * time.Second
	// flappingResolveDelay is used instead for a problem that keeps coming back.
	flappingResolveDelay = 30 * time.Minute
)

// isFailedCheck reports whether the alert is about a failed health check or page probe. Only such alerts can count as flapping.
func (t Alert) isFailedCheck() bool { return t.Kind == kindUnhealthy || t.Kind == kindBrokenPage }

func (t Alert) isFlapping() bool { return t.Relapses >= 2 }

// resolveDelay returns how long the problem must be gone before the alert ends.
func (t Alert) resolveDelay() time.Duration {
	switch {
	case t.isFlapping():
		return flappingResolveDelay
	case slices.Contains([]alertKind{kindCrashing, kindFull, kindInterrupted, kindBackup}, t.Kind): // these have their own hysteresis, or don't come back
		return 0
	}
	return defaultResolveDelay
}

// update applies the result of a poll, and returns the reports to send. Beginnings come before ends, so that a receiver doesn't briefly show that all
// is well when one problem follows another.
func (l *AlertState) update(result pollResult, now time.Time) (reports []Report) {
	maps.DeleteFunc(l.pending, func(subject string, t Alert) bool { return result.alerts[subject].Kind != t.Kind })
	maps.DeleteFunc(l.ended, func(_ string, t Alert) bool { return now.Sub(t.healthySince) > flappingResolveDelay })

	for _, subject := range slices.Sorted(maps.Keys(result.alerts)) {
		if l.openIfDue(subject, result.alerts[subject], now) {
			reports = append(reports, Report{Text: l.Open[subject].String(), Left: len(l.Open)})
		}
	}

	for _, subject := range slices.Sorted(maps.Keys(l.Open)) {
		if l.closeIfResolved(subject, result, now) {
			t := l.ended[subject]
			headline, _, _ := strings.Cut(t.Text, ". ")
			reports = append(reports, Report{Text: fmt.Sprintf("RESOLVED at %s: %s.", backup.When(t.healthySince), headline), Ends: true, Left: len(l.Open)})
		}
	}
	return reports
}

// openIfDue handles an alert that the current poll has found. It opens the alert once its grace period has passed, and reports whether the user has
// to be notified.
func (l *AlertState) openIfDue(subject string, alert Alert, now time.Time) bool {
	open, isOpen := l.Open[subject]
	if open.Kind == alert.Kind {
		open.Calm = alert.Calm
		l.Open[subject] = open
		return false
	}

	alert.Since = cmp.Or(l.pending[subject].Since, now)
	l.pending[subject] = alert
	if now.Sub(alert.Since) < alert.grace {
		return false
	}
	delete(l.pending, subject)

	// Either the subject's problem has changed its kind, or the problem is new and may be a relapse.
	if isOpen {
		alert.Told = slices.Compact(slices.Sorted(slices.Values(append(open.Told, open.Kind))))
		alert.Relapses = open.Relapses
	} else if last := l.ended[subject]; last.isFailedCheck() && alert.isFailedCheck() {
		alert.Relapses = last.Relapses + 1
	}
	if alert.isFlapping() {
		alert.Text += fmt.Sprintf(". This keeps coming back, so the next report follows after %.0f calm minutes", flappingResolveDelay.Minutes())
	}
	l.Open[subject] = alert
	return !slices.Contains(alert.Told, alert.Kind)
}

// closeIfResolved closes the open alert of a subject if the problem has been gone for long enough, and reports whether it did.
func (l *AlertState) closeIfResolved(subject string, result pollResult, now time.Time) bool {
	alert := l.Open[subject]
	alert.healthySince = cmp.Or(alert.healthySince, now)
	if _, lasts := result.alerts[subject]; lasts || result.isInconclusive(alert) {
		alert.healthySince = time.Time{}
	}
	l.Open[subject] = alert
	if alert.healthySince.IsZero() || now.Sub(alert.healthySince) < alert.resolveDelay() {
		return false
	}

	delete(l.Open, subject)
	l.ended[subject] = alert
	return true
}
