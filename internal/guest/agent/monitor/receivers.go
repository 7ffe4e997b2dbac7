package monitor

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/ping"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file delivers reports to the receivers. There are two kinds: ping_url is a service such as Healthchecks or Uptime Kuma, which also expects
// regular heartbeats, and notify_url is an ntfy topic.

const (
	// heartbeatInterval is the longest time between two requests to ping_url.
	heartbeatInterval = time.Minute
	requestTimeout    = 15 * time.Second
	// maxMessagesPerRound leaves time for the next poll, and stays below ntfy's rate limit.
	maxMessagesPerRound = 2
	// deniedRetryDelay is the delay after a rejected password. ntfy 2.11 locks out an address that sends more than one wrong password a minute.
	deniedRetryDelay = 90 * time.Second
	// maxFailureBytes limits the error text that is stored for a receiver.
	maxFailureBytes = 200
)

// message is the content of one request to a receiver. A message without text is a heartbeat.
type message struct {
	text       string
	title      title
	isAllClear bool // no alert is open
}

// title names the kind of a message.
type title string

const (
	titleHello    title = "hello"
	titleProblem  title = "problem"
	titleResolved title = "resolved"
)

// receiver is an external service that passes the monitor's messages on to the user.
type receiver interface {
	// argument returns the name of the homelabops_monitor argument that holds the receiver's URL.
	argument() string
	host() string
	// request builds the HTTP request for a message. It returns nil if the receiver doesn't take this kind of message.
	request(message) *http.Request
}

// receiversOf returns the configured receivers. It skips invalid URLs, which the provider has already rejected.
func receiversOf(s backup.Secrets) (all []receiver) {
	if address, err := url.Parse(s.PingURL); err == nil && s.PingURL != "" {
		all = append(all, pingURL{address})
	}
	if topic, err := url.Parse(s.NotifyURL); err == nil && s.NotifyURL != "" {
		all = append(all, ntfy{topic, s.Settings.Name})
	}
	return all
}

// pingURL is the receiver for ping_url. The service behind it alerts the user if heartbeats stop, so it also detects a dead monitor or server.
type pingURL struct{ address *url.URL }

func (pingURL) argument() string { return "ping_url" }

func (p pingURL) host() string { return p.address.Hostname() }

func (p pingURL) request(m message) *http.Request {
	return ping.Report{IsWell: m.isAllClear, Text: m.text}.Request(p.address)
}

// ntfy is the receiver for notify_url. ntfy shows every request to the user, so it gets no heartbeats.
type ntfy struct {
	topic   *url.URL
	monitor string // the monitor's name, for the title
}

func (ntfy) argument() string { return "notify_url" }

func (n ntfy) host() string { return n.topic.Hostname() }

func (n ntfy) request(m message) *http.Request {
	if m.text == "" {
		return nil
	}

	r := ping.NewRequest(n.topic, m.text)
	r.Header.Set("Title", n.monitor+": "+string(m.title))
	if m.title == titleProblem {
		r.Header.Set("Priority", "high")
	}
	return r
}

// deliver sends a receiver's pending reports in order, or a heartbeat if there are none and one is due. A new receiver must first accept a greeting,
// which is a test message. deliver runs once per round, that is, after each poll. After an error, the next round tries again.
func (m *Monitor) deliver(ctx context.Context, to receiver) {
	box := m.state.outbox(to.argument())
	m.refreshAddresses(ctx, to)
	if m.Clock.Now().Sub(box.lastDenied) < deniedRetryDelay || !m.ensureGreeted(ctx, to) {
		return
	}

	isHeartbeatDue := m.Clock.Now().Sub(box.lastSent) >= heartbeatInterval-PollInterval // the next round would be too late
	if len(box.Reports) == 0 && isHeartbeatDue {
		m.send(ctx, to, message{isAllClear: len(m.state.Open) == 0}, noReports)
	}

	for sent := 0; sent < maxMessagesPerRound && len(box.Reports) > 0; sent++ {
		reports := box.nextBatch()
		var lines []string
		for _, r := range reports {
			lines = append(lines, r.Text)
		}

		last := reports[len(reports)-1]
		msg := message{text: strings.Join(lines, "\n"), title: titleProblem, isAllClear: last.OpenAlerts == 0}
		if last.IsResolved {
			msg.title = titleResolved
		}
		if !m.send(ctx, to, msg, len(reports)) {
			return
		}
	}
}

// noReports is the reportCount of a heartbeat or a greeting.
const noReports = 0

// send sends one message and reports whether it arrived. On success, it removes the first reportCount reports, which the message contained, from the
// receiver's outbox.
func (m *Monitor) send(ctx context.Context, to receiver, msg message, reportCount int) bool {
	request := to.request(msg)
	if request == nil {
		return true
	}
	defer m.saveState(ctx)

	box := m.state.outbox(to.argument())
	sendCtx := context.WithValue(ctx, cachedAddressesKey(to.host()), box.Addresses) // the transport falls back on these addresses if DNS fails
	err := ping.Send(sendCtx, m.Transport, request)
	if errors.Is(err, ping.ErrDenied) {
		box.lastDenied = m.Clock.Now()
		box.Failure = "" // let this error replace an earlier one below
	}
	if err != nil {
		// Keep the first error text. The text of a timeout has a different port number each time, which would change the stored state in every round.
		box.Failure = cmp.Or(box.Failure, mask.Shorten(mask.Plain(err.Error()), maxFailureBytes))
		return false
	}

	box.IsGreeted = true // any message that arrives proves that the URL works
	box.Reports = box.Reports[reportCount:]
	box.Failure = ""
	box.lastSent = m.Clock.Now()
	return true
}
