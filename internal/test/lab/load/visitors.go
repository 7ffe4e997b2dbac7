package load

import (
	"context"
	"net"
	"net/http"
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
func StartVisitors(ctx context.Context, dial func(ctx context.Context, network, address string) (net.Conn, error), url string) *Load {
	ctx, stop := context.WithCancel(ctx)
	l := newLoad(url, stop)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}, Timeout: visitorTimeout}

	l.done.Go(func() {
		for next := time.Tick(VisitorPause); ctx.Err() == nil; <-next {
			l.done.Go(func() {
				begin := time.Now()
				body, err := l.get(client)
				l.count(body, err, time.Since(begin))
			})
		}
	})
	return l
}
