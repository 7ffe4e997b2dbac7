package load

import (
	"context"
	"net"
	"net/http"
	"time"
)

const (
	// VisitorPause is the time between two visitors.
	VisitorPause = 50 * time.Millisecond
	// patience is how long a visitor waits for an answer, as a browser does.
	patience = time.Minute
)

// StartVisitors sends 20 requests a second until Stop is called. Each has its own connection, and none waits for another. dial may be nil.
func StartVisitors(ctx context.Context, dial func(ctx context.Context, network, address string) (net.Conn, error), url string) *Load {
	ctx, stop := context.WithCancel(ctx)
	l := newLoad(url, stop)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}, Timeout: patience}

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
