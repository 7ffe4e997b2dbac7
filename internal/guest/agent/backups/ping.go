package backups

import (
	"context"
	"net/url"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/ping"
)

// maxPing limits the text of a ping in bytes. Monitors pass it on as an e-mail or a notification.
const maxPing = 8 << 10

// ping reports the outcome of a run.
func (p *Process) ping(ctx context.Context, outcome error) error {
	address, err := url.Parse(p.PingURL)
	if err != nil || p.PingURL == "" { // the provider refuses an invalid URL
		return nil
	}

	ctx = context.WithoutCancel(ctx)
	sleep := func(pause time.Duration) { _ = p.Clock.Sleep(ctx, pause) } // ctx never ends
	report := ping.Report{IsWell: outcome == nil, Text: mask.Shorten(p.Masked(outcome), maxPing)}
	return report.Deliver(ctx, p.Pings, address, sleep)
}
