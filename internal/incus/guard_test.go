package incus_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

var errLost = errors.New("lock lost")

// permit is a guard that rejects all requests once gone is set.
type permit struct{ gone atomic.Bool }

func (p *permit) may(context.Context) error {
	if p.gone.Load() {
		return errLost
	}
	return nil
}

// refusedWrite checks that the guard rejected a change and that it was not sent.
func refusedWrite(t *testing.T, server *incustest.Server, err error) {
	t.Helper()
	if !errors.Is(err, errLost) || errors.Is(err, incus.ErrOutcomeUnknown) {
		t.Errorf("got %v, want the guard's error with a known outcome", err)
	}
	if n := server.Count(incustest.Mutating); n != 0 {
		t.Errorf("%d changes were sent although the guard rejected them", n)
	}
}

// forwardOf creates a forward. The client sends this request only after any other change of a forward has finished.
func forwardOf(c *incus.Client, ctx context.Context) error {
	return c.CreateNetworkForward(ctx, incustest.DefaultNetwork, incus.NetworkForward{ListenAddress: "10.99.1.1"})
}

func TestGuardIsCalledRightBeforeRequest(t *testing.T) {
	for name, tc := range map[string]struct {
		first  incustest.Match // the request that the guarded request waits for
		begin  func(*incus.Client, context.Context) error
		places int
	}{
		"waits because of MaxConcurrency": {
			incustest.To(http.MethodGet, "/1.0/profiles"),
			func(c *incus.Client, ctx context.Context) error { _, err := c.GetProfiles(ctx); return err }, 1,
		},
		"waits for another change of a forward": {incustest.To(http.MethodPost, "/1.0/networks/**"), forwardOf, 16},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := incustest.New()
				release := server.Hold(tc.first)
				client := server.Client(t, func(cfg *incus.Config) { cfg.MaxConcurrency = tc.places })
				first := make(chan error, 1)
				go func() { first <- tc.begin(client, t.Context()) }()
				synctest.Wait()
				var p permit
				second := make(chan error, 1)
				go func() { second <- forwardOf(client.Guard(p.may), t.Context()) }()
				synctest.Wait()
				time.Sleep(80 * time.Second) // less than the first request's timeout
				p.gone.Store(true)
				server.ResetRequests()
				release()
				if err := <-first; err != nil {
					t.Error(err)
				}
				refusedWrite(t, server, <-second)
			})
		})
	}
}

func TestGuardIsCalledBeforeRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		var p permit
		tries := 0
		client := server.Client(t, func(cfg *incus.Config) {
			reach := cfg.Transport
			cfg.Transport = roundTrip(func(r *http.Request) (*http.Response, error) {
				if tries++; tries > 1 {
					return reach.RoundTrip(r)
				}
				p.gone.Store(true)
				return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
			})
		})
		refusedWrite(t, server, client.Guard(p.may).CreateProfile(t.Context(), incus.Profile{Name: "p"}))
		if tries != 1 {
			t.Errorf("%d tries, want 1", tries)
		}
	})
}

func TestFailedGuardIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		asked := 0
		client := server.Client(t).Guard(func(context.Context) error {
			asked++
			return &incus.Error{Kind: incus.ErrUnreachable, Err: &net.OpError{Op: "dial", Err: errors.New("connection refused")}}
		})
		if err := client.CreateProfile(t.Context(), incus.Profile{Name: "p"}); !errors.Is(err, incus.ErrUnreachable) || asked != 1 {
			t.Errorf("the guard was called %d times: %v", asked, err)
		}
	})
}

func TestNothingIsSentIfCancelledDuringGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		ctx, cancel := context.WithCancel(t.Context())
		client := server.Client(t).Guard(func(context.Context) error {
			cancel()
			return nil
		})
		err := client.CreateProfile(ctx, incus.Profile{Name: "p"})
		if !errors.Is(err, context.Canceled) || errors.Is(err, incus.ErrOutcomeUnknown) || server.Count(incustest.Mutating) > 0 {
			t.Errorf("%d requests were sent, and the error is %v", server.Count(incustest.Mutating), err)
		}
	})
}

func TestGuardRequestsDoNotCountTowardsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		client := server.Client(t, func(cfg *incus.Config) { cfg.MaxConcurrency = 1 })
		guarded := client.Guard(func(ctx context.Context) error {
			_, err := client.Aside().GetProfiles(ctx)
			return err
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := guarded.CreateProfile(ctx, incus.Profile{Name: "p"}); err != nil {
			t.Error(err)
		}
	})
}
