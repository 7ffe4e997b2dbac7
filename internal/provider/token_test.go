package provider_test

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// expiring answers like Incus does if a request has an expired token.
type expiring struct {
	http.RoundTripper
	at time.Time
}

func (e expiring) RoundTrip(r *http.Request) (*http.Response, error) {
	if time.Now().Before(e.at) {
		r = r.Clone(r.Context())
		r.URL.Scheme = "http" // the in-memory server has no TLS
		return e.RoundTripper.RoundTrip(r)
	}
	const body = `{"type":"error","error":"Failed to authenticate: token has expired","error_code":401}`
	return &http.Response{StatusCode: http.StatusUnauthorized, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
}

// logIn starts a new provider with a token that expires after the given time. The test must run in a synctest bubble.
func (w *world) logIn(lifetime time.Duration) {
	w.t.Helper()
	at := time.Now().Add(lifetime)
	w.serve(provider.Options{Version: "test", Transport: expiring{w.incus.Transport(), at}, Clock: retry.SystemClock{}})
	claims := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"sub":"ci","exp":%d}`, at.Unix()))
	w.configure(values{"address": "https://incus.example.net", "oidc_token": "e30." + claims + ".c2ln"})
}

func TestRolloutEndsBeforeItsTokenExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorldUnconfigured(t)
		r := w.app()
		w.logIn(5 * time.Minute)
		r.mustApply(stateful("db", "1.0.0"))

		w.logIn(4 * time.Minute) // less than healthy_deadline
		says(t, r.apply(stateful("db", "2.0.0-bad")), "Rolled back", "OIDC token expires at", "Get a new oidc_token")
		w.logIn(time.Hour)
		r.mustBeSettled(stateful("db", "1.0.0"))

		w.logIn(90 * time.Second)
		w.incus.ResetRequests()
		says(t, r.apply(stateful("db", "1.1.0")), "Token expires too soon", "expires in 1m", "Nothing was changed", "Get a new oidc_token")
		if n := w.incus.Count(changesObjects); n > 0 {
			t.Errorf("the apply sent %d changes", n)
		}
		w.logIn(5 * time.Minute)
		slow := stateful("db", "1.1.0")
		slow["stop_timeout"] = "4m"
		says(t, r.apply(slow), "Token expires too soon", "Nothing was changed")

		w.logIn(90 * time.Second)
		described := stateful("db", "1.0.0")
		described["description"] = "needs no rollout"
		r.mustApply(described)

		time.Sleep(2 * time.Minute)
		says(t, r.refresh(), "Token has expired", "Get a new oidc_token")
	})
}
