package monitor

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file defines the state that a monitor keeps across restarts: its open alerts, and the reports that it has not delivered yet. The state is
// stored as JSON in the configuration of the monitor's instance.

// stateKey is the configuration key that holds the state. When the provider replaces an instance, it copies the user.* keys to the new instance, except
// for its own tags. The key therefore lacks the prefix of those tags, so that the state survives an update of the monitor.
const stateKey = "user.monitor.ledger"

// AlertState holds a monitor's open alerts and its unsent reports. The JSON names in this file are stored and read by other releases (see
// app.Format), so they must not change.
type AlertState struct {
	Open     map[string]Alert   `json:"open,omitempty"`     // keyed by subject
	Outboxes map[string]*Outbox `json:"outboxes,omitempty"` // keyed by the receiver's Terraform argument, such as "ping_url"

	inGracePeriod map[string]Alert // alerts that are still within their grace period
	recentlyEnded map[string]Alert // alerts that ended within the last flappingResolveDelay
}

// Alert describes a problem with one subject: a replica, an update, a node, a pool, a disk, a backup or Incus itself. A subject is identified by a
// string such as "node a", and has at most one open alert.
type Alert struct {
	Kind  alertKind `json:"kind"`
	Text  string    `json:"text"`
	Since time.Time `json:"since"`
	// Scopes names everything that must be observable to decide that the problem is over, such as the instance and its node. The alert stays
	// open while a poll can't determine the state of one of them.
	Scopes []string `json:"scopes,omitempty"`
	// MinUptime is how long an instance in a crash loop must keep running for the alert to end.
	MinUptime time.Duration `json:"calm,omitempty"`
	// Port is set if the problem is a broken web page or port.
	Port int `json:"port,omitempty"`
	// ReportedKinds lists the other kinds of alert that were reported since the subject was last healthy. They are not reported again.
	ReportedKinds []alertKind `json:"told,omitempty"`
	// Relapses counts how often the problem has come back soon after it ended.
	Relapses int `json:"relapses,omitempty"`

	details      string        // Text plus the cause, which may quote a program's output; only for Inspect, and may be empty
	grace        time.Duration // how long the problem must last before it is reported
	healthySince time.Time     // since when every poll has found the subject healthy; zero if the last poll did not
}

// String returns the text that reports the beginning of the alert.
func (a Alert) String() string {
	return fmt.Sprintf("PROBLEM since %s: %s.", backup.When(a.Since), a.Text)
}

// alertKind classifies an alert. Besides the constants below, it can hold a redundancy.Kind, for a problem of a clustered App.
type alertKind string

const (
	kindDead        alertKind = "dead"
	kindUnhealthy   alertKind = "unhealthy"
	kindBrokenPage  alertKind = "page"
	kindCrashing    alertKind = "crashing"
	kindInterrupted alertKind = "interrupted"
	kindOffline     alertKind = "offline"
	kindFull        alertKind = "full"
	kindBackup      alertKind = "backup"
	kindJob         alertKind = "job"
	kindIncusDown   alertKind = "silent"
	kindFirewall    alertKind = "firewall"
)

// Outbox holds the undelivered reports of one receiver, and the state of the connection to that receiver.
type Outbox struct {
	Reports []Report `json:"reports,omitempty"`
	Failure string   `json:"failure,omitempty"` // why requests fail; empty after a success
	// IsGreeted is set once the URL has accepted a greeting, the test message that a new receiver gets first.
	IsGreeted bool `json:"greeted,omitempty"`
	// FirstUsedBy is the certificate fingerprint of the monitor instance that was the first to use the receiver's current URL. When the user changes
	// the URL, the new instance inherits an outbox that describes the old URL, and so clears all of it except Reports. It then sets this field, so
	// that it doesn't clear the outbox again after a restart.
	FirstUsedBy string `json:"new_to,omitempty"`
	// Addresses caches the IP addresses of the URL's host, for use when DNS is down.
	Addresses []string `json:"addresses,omitempty"`

	lastSent   time.Time // time of the last successful request
	lastLookup time.Time // time of the last lookup of the host
	lastDenied time.Time // when the receiver last rejected the password
}

// Report is a message about the beginning or the end of an alert.
type Report struct {
	Text       string `json:"text"`
	IsResolved bool   `json:"ends,omitempty"`
	OpenAlerts int    `json:"left,omitempty"` // number of alerts that are open after this report
}

// AlertStateOf decodes the state from the configuration of a monitor's instance. It returns an empty state if there is none.
func AlertStateOf(config map[string]string) *AlertState {
	s := &AlertState{Open: map[string]Alert{}, Outboxes: map[string]*Outbox{}, inGracePeriod: map[string]Alert{}, recentlyEnded: map[string]Alert{}}
	_ = json.Unmarshal([]byte(config[stateKey]), s) // fails for a new monitor, which has no state yet
	return s
}

func (s *AlertState) encode() string {
	text, _ := json.Marshal(s) // can't fail for strings, numbers and the present time
	return string(text)
}

// maxReports limits the size of an outbox, and so of the stored state. A service that fails and recovers every three minutes reaches it in a day.
const maxReports = 1000

// outbox returns the outbox of the receiver with the given Terraform argument, such as "ping_url", and creates it if necessary.
func (s *AlertState) outbox(argument string) *Outbox {
	s.Outboxes[argument] = cmp.Or(s.Outboxes[argument], &Outbox{})
	return s.Outboxes[argument]
}

// queue adds a report to a receiver's outbox. If the outbox is full, the oldest reports are replaced by a report that says so.
func (s *AlertState) queue(argument string, r Report) {
	box := s.outbox(argument)
	box.Reports = append(box.Reports, r)
	if len(box.Reports) > maxReports {
		box.Reports = box.Reports[1:]
		box.Reports[0] = Report{Text: "PROBLEM: earlier reports were dropped, because too many were waiting.", OpenAlerts: 1}
	}
}

// maxMessage limits the text of one request, in bytes. Uptime Kuma receives the text in the URL, and ntfy turns more than 4096 bytes into an
// attachment.
const maxMessage = 1500

// nextBatch returns the oldest reports that fit into one message. A batch never mixes beginnings and ends.
func (b *Outbox) nextBatch() []Report {
	size := 0
	for n, r := range b.Reports {
		size += len(r.Text) + 1
		if n > 0 && (size > maxMessage || r.IsResolved != b.Reports[0].IsResolved) {
			return b.Reports[:n]
		}
	}
	return b.Reports
}

// Problems returns the text of each open alert.
func (s *AlertState) Problems() (all []string) {
	for _, subject := range slices.Sorted(maps.Keys(s.Open)) {
		all = append(all, s.Open[subject].String())
	}
	return all
}

// DeliveryErrors returns a message for each receiver whose requests are failing.
func (s *AlertState) DeliveryErrors() (all []string) {
	for _, argument := range slices.Sorted(maps.Keys(s.Outboxes)) {
		if box := s.Outboxes[argument]; box != nil && box.Failure != "" {
			all = append(all, fmt.Sprintf("could not call %s: %s. Waiting reports: %d", argument, box.Failure, len(box.Reports)))
		}
	}
	return all
}
