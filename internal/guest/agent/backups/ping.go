package backups

import (
	"context"
	"net/url"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/ping"
)

// maxPingBytes limits the text of a ping, because monitoring services forward it as an e-mail or a push notification.
const maxPingBytes = 8 << 10

// ping reports the outcome of a run to ping_url, the user's monitoring service (such as Healthchecks). A nil outcome means success. It does nothing
// if no URL is configured, and it sends the ping even if ctx is canceled.
func (p *Process) ping(ctx context.Context, outcome error) error {
	address, err := url.Parse(p.PingURL)
	if err != nil || p.PingURL == "" { // the provider has already rejected an invalid URL
		return nil
	}

	ctx = context.WithoutCancel(ctx)
	sleep := func(pause time.Duration) { _ = p.Clock.Sleep(ctx, pause) } // can't fail, because ctx is never canceled
	report := ping.Report{IsWell: outcome == nil, Text: mask.Shorten(p.Masked(outcome), maxPingBytes)}
	return report.Deliver(ctx, p.PingTransport, address, sleep)
}
