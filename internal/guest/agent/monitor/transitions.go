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
	// defaultResolveDelay is how long a subject must be healthy before its alert ends. It is short enough to report a recovery within two minutes.
	defaultResolveDelay = 70 * time.Second
	// flappingResolveDelay is used instead for a problem that keeps coming back.
	flappingResolveDelay = 30 * time.Minute
)

// isFailedCheck reports whether the alert is about a failed health check or page probe. Only such alerts can count as flapping.
func (a Alert) isFailedCheck() bool { return a.Kind == kindUnhealthy || a.Kind == kindBrokenPage }

// isFlapping reports whether the problem keeps coming back soon after it has ended.
func (a Alert) isFlapping() bool { return a.Relapses >= 2 }

// resolveDelay returns how long the problem must be gone before the alert ends.
func (a Alert) resolveDelay() time.Duration {
	switch {
	case a.isFlapping():
		return flappingResolveDelay
	case slices.Contains([]alertKind{kindCrashing, kindFull, kindInterrupted, kindBackup}, a.Kind): // these have their own hysteresis, or don't come back
		return 0
	}
	return defaultResolveDelay
}

// update applies the result of a poll, and returns the reports to send. Beginnings come before ends, so that a receiver doesn't briefly show that all
// is well when one problem follows another.
func (s *AlertState) update(result pollResult, now time.Time) (reports []Report) {
	// Forget the problems that went away within their grace period, and those that ended too long ago for a return to count as flapping.
	maps.DeleteFunc(s.inGracePeriod, func(subject string, t Alert) bool { return result.alerts[subject].Kind != t.Kind })
	maps.DeleteFunc(s.recentlyEnded, func(_ string, t Alert) bool { return now.Sub(t.healthySince) > flappingResolveDelay })

	for _, subject := range slices.Sorted(maps.Keys(result.alerts)) {
		if s.openIfDue(subject, result.alerts[subject], now) {
			reports = append(reports, Report{Text: s.Open[subject].String(), OpenAlerts: len(s.Open)})
		}
	}

	for _, subject := range slices.Sorted(maps.Keys(s.Open)) {
		if s.closeIfResolved(subject, result, now) {
			ended := s.recentlyEnded[subject]
			headline, _, _ := strings.Cut(ended.Text, ". ")
			reports = append(reports, Report{
				Text: fmt.Sprintf("RESOLVED at %s: %s.", backup.When(ended.healthySince), headline), IsResolved: true, OpenAlerts: len(s.Open),
			})
		}
	}
	return reports
}

// openIfDue handles an alert that the current poll has found. It opens the alert once its grace period has passed, and reports whether the user has
// to be notified.
func (s *AlertState) openIfDue(subject string, alert Alert, now time.Time) bool {
	open, isOpen := s.Open[subject]
	if open.Kind == alert.Kind { // already reported
		open.MinUptime = alert.MinUptime // the uptime that ends a crash loop; the rest of the alert stays as it was reported
		s.Open[subject] = open
		return false
	}

	alert.Since = cmp.Or(s.inGracePeriod[subject].Since, now)
	s.inGracePeriod[subject] = alert
	if now.Sub(alert.Since) < alert.grace {
		return false
	}
	delete(s.inGracePeriod, subject)

	// Either the subject's problem has changed its kind, or the problem is new and may be a relapse.
	if isOpen {
		alert.ReportedKinds = slices.Compact(slices.Sorted(slices.Values(append(open.ReportedKinds, open.Kind))))
		alert.Relapses = open.Relapses
	} else if last := s.recentlyEnded[subject]; last.isFailedCheck() && alert.isFailedCheck() {
		alert.Relapses = last.Relapses + 1
	}
	if alert.isFlapping() {
		alert.Text += fmt.Sprintf(". This keeps coming back, so the next report follows after %.0f calm minutes", flappingResolveDelay.Minutes())
	}
	s.Open[subject] = alert
	return !slices.Contains(alert.ReportedKinds, alert.Kind) // each kind is reported only once until the subject is healthy again
}

// closeIfResolved closes the open alert of a subject if the problem has been gone for long enough, and reports whether it did.
func (s *AlertState) closeIfResolved(subject string, result pollResult, now time.Time) bool {
	alert := s.Open[subject]
	alert.healthySince = cmp.Or(alert.healthySince, now)
	if _, lasts := result.alerts[subject]; lasts || result.isInconclusive(alert) {
		alert.healthySince = time.Time{}
	}
	s.Open[subject] = alert
	if alert.healthySince.IsZero() || now.Sub(alert.healthySince) < alert.resolveDelay() {
		return false
	}

	delete(s.Open, subject)
	s.recentlyEnded[subject] = alert
	return true
}
