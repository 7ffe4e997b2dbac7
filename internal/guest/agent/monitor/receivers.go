package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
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

// title is what a message is about.
type title string

const (
	hello  title = "hello"
	alarm  title = "problem"
	relief title = "resolved"
)

var errDenied = errors.New("it refuses the user, the password or the token")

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
	switch ping, err := url.Parse(s.PingURL); {
	case err != nil || s.PingURL == "":
	case strings.Contains(ping.Path, "/api/push/"):
		all = append(all, uptimeKuma{ping})
	default:
		all = append(all, healthchecks{ping})
	}

	if topic, err := url.Parse(s.NotifyURL); err == nil && s.NotifyURL != "" {
		all = append(all, ntfy{topic, s.Settings.Name})
	}
	return all
}

func newRequest(address *url.URL, text string) *http.Request {
	r := &http.Request{Method: http.MethodGet, URL: address, Header: http.Header{"User-Agent": {"homelabops-monitor"}}}
	if text == "" {
		return r
	}

	r.Method = http.MethodPost
	r.Header.Set("Content-Type", "text/plain; charset=utf-8")
	r.ContentLength = int64(len(text))
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil }
	r.Body, _ = r.GetBody()
	return r
}

// healthchecks is up after a request to its URL, and down after one to /fail.
type healthchecks struct{ address *url.URL }

func (healthchecks) argument() string { return "ping_url" }

func (h healthchecks) host() string { return h.address.Hostname() }

func (h healthchecks) request(m message) *http.Request {
	if m.allWell {
		return newRequest(h.address, m.text)
	}
	return newRequest(h.address.JoinPath("fail"), m.text)
}

// uptimeKuma is a monitor of the type Push. Release 1 takes only GET.
type uptimeKuma struct{ address *url.URL }

func (uptimeKuma) argument() string { return "ping_url" }

func (k uptimeKuma) host() string { return k.address.Hostname() }

func (k uptimeKuma) request(m message) *http.Request {
	query := k.address.Query() // the URL that it shows has both keys already
	query.Set("status", "up")
	query.Set("msg", cmp.Or(m.text, "OK"))
	if !m.allWell {
		query.Set("status", "down")
		query.Set("msg", cmp.Or(m.text, "A problem is still open."))
	}

	address := *k.address
	address.RawQuery = query.Encode()
	return newRequest(&address, "")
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

	r := newRequest(n.topic, m.text)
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
	err := m.call(context.WithValue(ctx, addressesOf(to.host()), box.Addresses), request)
	if errors.Is(err, errDenied) {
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

func (m *Monitor) call(ctx context.Context, request *http.Request) error {
	response, err := (&http.Client{Transport: m.Web, Timeout: requestLimit}).Do(request.WithContext(ctx))
	if failed := (*url.Error)(nil); errors.As(err, &failed) { // its text has the URL, which is a secret
		return failed.Err
	}
	if err != nil {
		return err
	}
	defer response.Body.Close()

	answer, _ := io.ReadAll(io.LimitReader(response.Body, 64)) // a status without an answer is a confirmation too
	switch {
	case strings.HasPrefix(string(answer), "OK ("): // as in "OK (not found)" and "OK (rate limited)" of Healthchecks
		return fmt.Errorf("it has answered %q", answer)
	case response.StatusCode == http.StatusUnauthorized, response.StatusCode == http.StatusForbidden:
		return fmt.Errorf("%w (status %d)", errDenied, response.StatusCode)
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("it has answered with the status %d", response.StatusCode)
	case response.Request != nil && response.Request.Method != request.Method: // the redirect has dropped the text
		return errors.New("it redirects to another URL. Use that one")
	}
	return nil
}
