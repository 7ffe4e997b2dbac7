package backups

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
)

// maxPing limits the text of a ping in bytes. Monitors pass it on as an e-mail or a notification.
const maxPing = 8 << 10

const pingTries = 3

// ping reports the outcome of a run as Healthchecks expects it. A monitor that lacks /fail notices the silence.
func (p *Process) ping(ctx context.Context, outcome error) (err error) {
	ctx = context.WithoutCancel(ctx)
	for try := range pingTries {
		_ = p.Clock.Sleep(ctx, time.Duration(try)*time.Second) // ctx never ends
		if err = p.pingOnce(ctx, outcome); err == nil {
			return nil
		}
	}
	if failed := (*url.Error)(nil); errors.As(err, &failed) { // its text has the URL, which is a secret
		err = failed.Err
	}
	return fmt.Errorf("could not call ping_url: %w", err)
}

func (p *Process) pingOnce(ctx context.Context, outcome error) error {
	address, err := url.Parse(p.PingURL)
	if err != nil || p.PingURL == "" {
		return err
	}
	method := http.MethodGet
	if outcome != nil {
		method, address = http.MethodPost, address.JoinPath("fail")
	}
	text := mask.Shorten(p.Masked(outcome), maxPing)
	request, err := http.NewRequestWithContext(ctx, method, address.String(), strings.NewReader(text))
	if err != nil {
		return err
	}
	response, err := (&http.Client{Transport: p.Pings, Timeout: 15 * time.Second}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		return errors.New(response.Status)
	}
	return nil
}
