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

const (
	// heartbeatPause is the longest time between two requests to ping_url.
	heartbeatPause = time.Minute
	requestLimit   = 15 * time.Second
	// messagesAtOnce leaves time for the next look, and stays below the rate limit of ntfy.
	messagesAtOnce = 2
	// deniedPause follows a wrong password. ntfy 2.11 locks out an address that sends more than one in a minute.
	deniedPause = 90 * time.Second
)

// message is one request. Without a text, it is a heartbeat.
type message struct {
	text    string
	title   title
	allWell bool // no trouble is open
}

// title names the kind of a message.
type title string

const (
	hello  title = "hello"
	alarm  title = "problem"
	relief title = "resolved"
)

// receiver is a service that tells the user.
type receiver interface {
	// argument returns the argument of the resource that has its URL.
	argument() string
	host() string
	// request returns nil if the receiver has no use for a message.
	request(message) *http.Request
}

// receiversOf leaves out an invalid URL, which the provider refuses.
func receiversOf(s backup.Secrets) (all []receiver) {
	if address, err := url.Parse(s.PingURL); err == nil && s.PingURL != "" {
		all = append(all, pingURL{address})
	}
	if topic, err := url.Parse(s.NotifyURL); err == nil && s.NotifyURL != "" {
		all = append(all, ntfy{topic, s.Settings.Name})
	}
	return all
}

// pingURL is a receiver that notices a missing heartbeat.
type pingURL struct{ address *url.URL }

func (pingURL) argument() string { return "ping_url" }

func (p pingURL) host() string { return p.address.Hostname() }

func (p pingURL) request(m message) *http.Request {
	return ping.Report{IsWell: m.allWell, Text: m.text}.Request(p.address)
}

// ntfy shows each request to a topic, so it gets no heartbeat.
type ntfy struct {
	topic   *url.URL
	monitor string
}

func (ntfy) argument() string { return "notify_url" }

func (n ntfy) host() string { return n.topic.Hostname() }

func (n ntfy) request(m message) *http.Request {
	if m.text == "" {
		return nil
	}

	r := ping.NewRequest(n.topic, m.text)
	r.Header.Set("Title", n.monitor+": "+string(m.title))
	if m.title == alarm {
		r.Header.Set("Priority", "high")
	}
	return r
}

// deliver sends the reports that wait, in their order, or else a heartbeat. After an error, the next round tries again.
func (m *Monitor) deliver(ctx context.Context, to receiver) {
	box := m.ledger.outbox(to.argument())
	m.locate(ctx, to)
	if m.Clock.Now().Sub(box.denied) < deniedPause || !m.greet(ctx, to) {
		return
	}

	isDue := m.Clock.Now().Sub(box.beaten) >= heartbeatPause-Pause
	if len(box.Reports) == 0 && isDue {
		m.send(ctx, to, message{allWell: len(m.ledger.Open) == 0}, 0)
	}

	for sent := 0; sent < messagesAtOnce && len(box.Reports) > 0; sent++ {
		reports := box.next()
		var lines []string
		for _, r := range reports {
			lines = append(lines, r.Text)
		}

		last := reports[len(reports)-1]
		one := message{text: strings.Join(lines, "\n"), title: alarm, allWell: last.Left == 0}
		if last.Ends {
			one.title = relief
		}
		if !m.send(ctx, to, one, len(reports)) {
			return
		}
	}
}

// send reports whether a message has arrived, and records that for the reports in it.
func (m *Monitor) send(ctx context.Context, to receiver, one message, reports int) bool {
	request := to.request(one)
	if request == nil {
		return true
	}
	defer m.save(ctx)

	box := m.ledger.outbox(to.argument())
	err := ping.Send(context.WithValue(ctx, addressesOf(to.host()), box.Addresses), m.Web, request)
	if errors.Is(err, ping.ErrDenied) {
		box.denied = m.Clock.Now()
		box.Failure = ""
	}
	if err != nil {
		box.Failure = cmp.Or(box.Failure, mask.Shorten(mask.Plain(err.Error()), 200)) // the text of a timeout has another port each time
		return false
	}

	box.Greeted = true
	box.Reports = box.Reports[reports:]
	box.Failure = ""
	box.beaten = m.Clock.Now()
	return true
}
