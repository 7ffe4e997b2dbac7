// Package load sends HTTP requests continuously and counts successes and failures. Tests use it to check that no
// request fails during a rollout.
package load

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Load is a running stream of requests to one URL.
type Load struct {
	url  string
	stop context.CancelFunc
	done sync.WaitGroup

	mu     sync.Mutex
	result Result
}

// Result counts the requests by outcome.
type Result struct {
	Sent    int
	Failed  int
	Slowest time.Duration
	Waits   []time.Duration // of the successful requests that took at least firstRetry
	// LastFailure is when the latest failed request has ended.
	LastFailure time.Time
	Bodies      map[string]int       // number of successful responses by body
	First       map[string]time.Time // time of the first successful response by body
	Errors      map[string]int       // number of failures by error
}

// firstRetry is when Linux repeats an attempt to connect, and so the shortest wait of a client that gets no answer.
const firstRetry = time.Second

// MedianWait returns the median of Waits, or 0 if no client has waited.
func (r Result) MedianWait() time.Duration {
	if len(r.Waits) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(r.Waits))[len(r.Waits)/2]
}

// pause is the time between two requests of a worker. It leaves enough CPU time for the system under test.
const pause = 5 * time.Millisecond

// timeout is the time after which a request counts as failed.
const timeout = 5 * time.Second

// ownPorts dials for the workers that reuse connections. It keeps their source ports apart from those of the other workers, as if they were
// on another machine: Linux prefers odd ports for a socket that binds first, and even ones otherwise.
//
// A program that stops may reset such a connection. For 10 seconds, NAT then leads a new connection from the same port to the old instance,
// unless that has a container image. The manual states this limit under "Clients that keep their source port".
var ownPorts = net.Dialer{LocalAddr: &net.TCPAddr{}}

// Start sends requests from several workers until Stop is called. Half of the workers open a connection for each
// request, as new users do. The others reuse connections, as proxies do.
func Start(ctx context.Context, url string, workers int) *Load {
	return StartFrom(ctx, nil, url, workers)
}

// StartFrom is Start for clients that connect with dial.
func StartFrom(ctx context.Context, dial func(ctx context.Context, network, address string) (net.Conn, error), url string, workers int) *Load {
	ctx, stop := context.WithCancel(ctx)
	l := newLoad(url, stop)
	for n := range workers {
		transport := &http.Transport{DisableKeepAlives: n%2 == 0, DialContext: dial}
		if dial == nil && !transport.DisableKeepAlives {
			transport.DialContext = ownPorts.DialContext
		}

		l.done.Go(func() {
			defer transport.CloseIdleConnections()
			l.work(ctx, &http.Client{Transport: transport, Timeout: timeout})
		})
	}
	return l
}

func newLoad(url string, stop context.CancelFunc) *Load {
	return &Load{url: url, stop: stop, result: Result{Bodies: map[string]int{}, First: map[string]time.Time{}, Errors: map[string]int{}}}
}

func (l *Load) work(ctx context.Context, client *http.Client) {
	for ctx.Err() == nil {
		begin := time.Now()
		body, err := l.get(client)
		l.count(body, err, time.Since(begin))
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// get sends one request. It doesn't use the load's context, so that Stop lets open requests finish.
func (l *Load) get(client *http.Client) (string, error) {
	var from atomic.Value // tells a lost connection attempt from a lost answer
	from.Store("no connection")
	trace := &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
		from.Store(fmt.Sprintf("from %s, reused: %t", c.Conn.LocalAddr(), c.Reused))
	}}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(context.Background(), trace), http.MethodGet, l.url, nil)
	if err != nil {
		return "", err
	}
	resp, err := client.Do(req)
	if os.IsTimeout(err) {
		return "", fmt.Errorf("%w (%s)", err, from.Load())
	}
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 4096))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s", resp.Status)
	}
	return strings.TrimSpace(string(body)), err
}

func (l *Load) count(body string, err error, took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.result.Sent++
	l.result.Slowest = max(l.result.Slowest, took)
	if err != nil {
		l.result.Failed++
		l.result.LastFailure = time.Now()
		l.result.Errors[err.Error()]++
		return
	}
	if took >= firstRetry {
		l.result.Waits = append(l.result.Waits, took)
	}
	if l.result.Bodies[body]++; l.result.Bodies[body] == 1 {
		l.result.First[body] = time.Now()
	}
}

// Stop ends the stream and returns the result.
func (l *Load) Stop() Result {
	l.stop()
	l.done.Wait()
	return l.result
}

func (r Result) String() string {
	text := fmt.Sprintf("%d requests, %d failed, slowest %s", r.Sent, r.Failed, r.Slowest.Round(time.Millisecond))
	var errors []string
	for err, n := range r.Errors {
		errors = append(errors, fmt.Sprintf("%d × %s", n, err))
	}
	sort.Strings(errors)
	if len(errors) > 0 {
		text += " (" + strings.Join(errors, "; ") + "), the last at " + r.LastFailure.Format("15:04:05.000")
	}
	return text
}
