package load

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"
)

const (
	// VisitorPause is the interval between two requests of StartVisitors.
	VisitorPause = 50 * time.Millisecond
	// visitorTimeout is how long a request waits for its response. It is long, as in a browser.
	visitorTimeout = time.Minute
)

// StartVisitors simulates independent visitors of a web site: it sends 20 requests per second to url until Stop is called. Unlike with Start,
// every request has its own connection and is sent on time, even if earlier requests are still waiting. If dial is nil, the default dialer is
// used.
func StartVisitors(ctx context.Context, dial dialFunc, url string) *Load {
	return startAtFixedRate(ctx, dial, url, (*Load).get)
}

// StartWriters is like StartVisitors, but posts a row of its own with each request. Result.Bodies has the rows that were acknowledged.
func StartWriters(ctx context.Context, dial dialFunc, url string) *Load {
	return startAtFixedRate(ctx, dial, url, func(l *Load, client *http.Client) (string, error) {
		row := rand.Text()
		response, err := client.Post(l.url, "text/plain", strings.NewReader(row)) //nolint:noctx // Stop lets open requests finish
		if err != nil {
			return "", err
		}
		defer func() { _ = response.Body.Close() }()
		if response.StatusCode != http.StatusOK {
			return "", errors.New(response.Status)
		}
		return row, nil
	})
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func startAtFixedRate(ctx context.Context, dial dialFunc, url string, send func(*Load, *http.Client) (string, error)) *Load {
	ctx, stop := context.WithCancel(ctx)
	l := newLoad(url, stop)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}, Timeout: visitorTimeout}

	l.done.Go(func() {
		for next := time.Tick(VisitorPause); ctx.Err() == nil; <-next {
			l.done.Go(func() {
				begin := time.Now()
				body, err := send(l, client)
				l.count(body, err, time.Since(begin))
			})
		}
	})
	return l
}
