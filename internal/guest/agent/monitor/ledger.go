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

// ledgerKey is a note of the monitor's instance, and no tag: a new instance inherits it.
const ledgerKey = "user.monitor.ledger"

// AlertState records the open troubles of a monitor, and its unsent reports. The JSON names in this file are part of app.Format.
type AlertState struct {
	Open     map[string]Alert   `json:"open,omitempty"`     // by subject
	Outboxes map[string]*Outbox `json:"outboxes,omitempty"` // by the argument of the receiver

	suspected map[string]Alert // seen, but not yet for long enough
	ended     map[string]Alert // within longQuiet
}

// Alert describes the problem of one subject: a replica, an update, a node, a pool, a disk, a backup or Incus.
type Alert struct {
	Kind  kind      `json:"kind"`
	Text  string    `json:"text"`
	Since time.Time `json:"since"`
	// Scopes name all that it depends on; see sight.unclear.
	Scopes []string `json:"scopes,omitempty"`
	// Calm is how long an instance that keeps crashing has to run for that to be over.
	Calm time.Duration `json:"calm,omitempty"`
	// Port is set if the trouble is a broken page or port.
	Port int `json:"port,omitempty"`
	// Told has the other kinds that were reported since the subject was last well.
	Told []kind `json:"told,omitempty"`
	// Relapses counts how often it has come back soon after its end.
	Relapses int `json:"relapses,omitempty"`

	full  string        // Text with its cause, which may quote a program; empty if there is no more to say
	grace time.Duration // how long it must last to be reported
	gone  time.Time     // since when each look has found the subject well
}

// String returns the report of its beginning.
func (t Alert) String() string {
	return fmt.Sprintf("PROBLEM since %s: %s.", backup.When(t.Since), t.Text)
}

type kind string

const (
	dead        kind = "dead"
	sick        kind = "unhealthy"
	pageless    kind = "page"
	crashing    kind = "crashing"
	interrupted kind = "interrupted"
	offline     kind = "offline"
	full        kind = "full"
	unsaved     kind = "backup"
	silent      kind = "silent"
	flushed     kind = "firewall"
)

// Outbox holds the reports that one receiver has not got yet.
type Outbox struct {
	Reports []Report `json:"reports,omitempty"`
	Failure string   `json:"failure,omitempty"` // of the latest request
	// Greeted is set once the URL has taken a greeting.
	Greeted bool `json:"greeted,omitempty"`
	// NewTo is the certificate of the monitor that was the first to have the URL.
	NewTo string `json:"new_to,omitempty"`
	// Addresses caches the lookup of the URL's host, for the time when no name server answers.
	Addresses []string `json:"addresses,omitempty"`

	beaten  time.Time // when it last got a request
	located time.Time // when its host was last looked up
	denied  time.Time // when it last refused the password
}

// Report is the beginning or the end of a trouble.
type Report struct {
	Text string `json:"text"`
	Ends bool   `json:"ends,omitempty"`
	Left int    `json:"left,omitempty"` // the troubles that are open after it
}

// AlertStateOf reads the ledger in the configuration of a monitor's instance.
func AlertStateOf(config map[string]string) *AlertState {
	l := &AlertState{Open: map[string]Alert{}, Outboxes: map[string]*Outbox{}, suspected: map[string]Alert{}, ended: map[string]Alert{}}
	_ = json.Unmarshal([]byte(config[ledgerKey]), l) // a new monitor has none
	return l
}

func (l *AlertState) text() string {
	text, _ := json.Marshal(l) // can't fail for strings, numbers and the present time
	return string(text)
}

// maxReports limits the note. One service that fails and recovers each three minutes fills it in a day.
const maxReports = 1000

func (l *AlertState) outbox(argument string) *Outbox {
	l.Outboxes[argument] = cmp.Or(l.Outboxes[argument], &Outbox{})
	return l.Outboxes[argument]
}

// queue adds a report. A full outbox drops the oldest ones, and says so.
func (l *AlertState) queue(argument string, r Report) {
	box := l.outbox(argument)
	box.Reports = append(box.Reports, r)
	if len(box.Reports) > maxReports {
		box.Reports = box.Reports[1:]
		box.Reports[0] = Report{Text: "PROBLEM: earlier reports were dropped, because too many were waiting.", Left: 1}
	}
}

// maxMessage is the size of one request's text. Uptime Kuma gets it in the URL, and ntfy makes an attachment of more than 4096 bytes.
const maxMessage = 1500

// next returns the first reports that fit into one message. They are all beginnings, or all ends.
func (b *Outbox) next() []Report {
	size := 0
	for n, r := range b.Reports {
		size += len(r.Text) + 1
		if n > 0 && (size > maxMessage || r.Ends != b.Reports[0].Ends) {
			return b.Reports[:n]
		}
	}
	return b.Reports
}

// Problems returns the open troubles.
func (l *AlertState) Problems() (all []string) {
	for _, subject := range slices.Sorted(maps.Keys(l.Open)) {
		all = append(all, l.Open[subject].String())
	}
	return all
}

// DeliveryErrors returns why the receivers don't get their requests.
func (l *AlertState) DeliveryErrors() (all []string) {
	for _, argument := range slices.Sorted(maps.Keys(l.Outboxes)) {
		if box := l.Outboxes[argument]; box != nil && box.Failure != "" {
			all = append(all, fmt.Sprintf("could not call %s: %s. Waiting reports: %d", argument, box.Failure, len(box.Reports)))
		}
	}
	return all
}
