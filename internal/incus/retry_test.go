package incus_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

var post = incus.InstancesPost{Name: "a", Source: incus.InstanceSource{Type: "none"}}

func TestLostReadIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		server.LoseNth(1, incustest.Any)
		server.FailNth(2, incustest.Any, http.StatusServiceUnavailable, "no quorum")
		server.FailNth(3, incustest.Any, http.StatusInternalServerError, "database is locked")
		if _, err := server.Client(t).GetServer(t.Context()); err != nil {
			t.Error(err)
		}
		if got := len(server.Requests()); got != 4 {
			t.Errorf("%d requests, want 4", got)
		}
	})
}

func TestLostWriteIsNotRepeated(t *testing.T) {
	for name, lose := range map[string]func(*incustest.Server){
		"request lost": func(s *incustest.Server) { s.LoseNth(1, incustest.Mutating) },
		"answer lost":  func(s *incustest.Server) { s.FailAfterNth(1, incustest.Mutating) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := incustest.New()
				lose(server)
				_, err := server.Client(t).CreateInstance(t.Context(), post)
				if !errors.Is(err, incus.ErrUnreachable) || !errors.Is(err, incus.ErrOutcomeUnknown) {
					t.Errorf("got %v, want unreachable with an unknown outcome", err)
				}
				if got := len(server.Requests()); got != 1 {
					t.Errorf("%d requests, want 1", got)
				}
				if _, there := server.Instance("a"); there != (name == "answer lost") {
					t.Errorf("instance exists: %v", there)
				}
			})
		})
	}
}

func TestRefusedWriteIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		server.FailNth(1, incustest.Mutating, http.StatusServiceUnavailable, "no quorum")
		_, err := server.Client(t).CreateInstance(t.Context(), post)
		if !errors.Is(err, incus.ErrBusy) || errors.Is(err, incus.ErrOutcomeUnknown) {
			t.Errorf("got %v, want busy", err)
		}
		if got := len(server.Requests()); got != 1 {
			t.Errorf("%d requests, want 1", got)
		}
	})
}

// dialing refuses the first connections, like a server that is starting.
type dialing struct {
	http.RoundTripper
	fail int
	made int
}

func (d *dialing) RoundTrip(r *http.Request) (*http.Response, error) {
	if d.made++; d.made <= d.fail {
		return nil, &net.OpError{Op: "dial", Net: "unix", Err: errors.New("connection refused")}
	}
	return d.RoundTripper.RoundTrip(r)
}

func TestUnsentWriteIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		connection := &dialing{RoundTripper: server.Transport(), fail: 3}
		op, err := server.Client(t, func(cfg *incus.Config) { cfg.Transport = connection }).CreateInstance(t.Context(), post)
		must(t, err)
		if err := op.Wait(t.Context()); err != nil {
			t.Error(err)
		}
		if _, there := server.Instance("a"); !there {
			t.Error("the instance was not created")
		}
	})
}

func TestRetriesEnd(t *testing.T) {
	policy := incus.RetryPolicy{Initial: time.Second, Max: time.Second, Elapsed: time.Minute, FirstContact: 5 * time.Second}
	for name, test := range map[string]struct {
		contact  bool
		min, max time.Duration
	}{
		"server has never responded":  {contact: false, min: 2 * time.Second, max: 5 * time.Second},
		"server has responded before": {contact: true, min: 50 * time.Second, max: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := incustest.New()
				client := server.Client(t, func(cfg *incus.Config) { cfg.Retry = policy })
				if test.contact {
					if _, err := client.GetServer(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				server.LoseNth(0, incustest.Any)
				began := time.Now() // simulated by synctest
				_, err := client.GetFreshServer(t.Context())
				took := time.Since(began)
				if !errors.Is(err, incus.ErrUnreachable) || errors.Is(err, incus.ErrOutcomeUnknown) {
					t.Errorf("got %v, want unreachable", err)
				}
				if took < test.min || took > test.max {
					t.Errorf("gave up after %s, want %s to %s", took, test.min, test.max)
				}
			})
		})
	}
}

func TestRetriesEndWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		client := server.Client(t, func(cfg *incus.Config) { cfg.Retry = incus.RetryPolicy{Elapsed: time.Hour, FirstContact: time.Hour} })
		server.LoseNth(0, incustest.Any)
		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		began := time.Now()
		_, err := client.GetServer(ctx)
		if err == nil || time.Since(began) > 7*time.Second {
			t.Errorf("got %v after %s", err, time.Since(began))
		}
	})
}

func TestPermanentErrorsAreNotRetried(t *testing.T) {
	for status, kind := range map[int]error{
		http.StatusNotFound: incus.ErrNotFound, http.StatusForbidden: incus.ErrForbidden, http.StatusUnauthorized: incus.ErrForbidden,
		http.StatusBadRequest: incus.ErrInvalid, http.StatusPreconditionFailed: incus.ErrPrecondition, http.StatusConflict: incus.ErrAlreadyExists,
	} {
		server := incustest.New()
		server.FailNth(1, incustest.Any, status, "words")
		_, err := server.Client(t).GetServer(t.Context())
		if !errors.Is(err, kind) || len(server.Requests()) != 1 {
			t.Errorf("%d: got %v after %d requests, want %v after one", status, err, len(server.Requests()), kind)
		}
	}
}

// Incus returns 404 for a list if one of the listed objects is deleted during the request.
func TestListIsRepeatedIfObjectIsDeletedMeanwhile(t *testing.T) {
	for path, list := range map[string]func(c *incus.Client) error{
		"/1.0/storage-pools": func(c *incus.Client) error { _, err := c.GetStoragePools(t.Context()); return err },
		"/1.0/networks":      func(c *incus.Client) error { _, err := c.GetNetworks(t.Context()); return err },
	} {
		server := incustest.New()
		client := server.Client(t)
		server.FailNth(1, incustest.To(http.MethodGet, path), http.StatusNotFound, "Storage pool not found")
		if err := list(client); err != nil {
			t.Errorf("%s: %v", path, err)
		}
		server.FailNth(0, incustest.To(http.MethodGet, path), http.StatusNotFound, "not found")
		if err := list(client); !errors.Is(err, incus.ErrNotFound) {
			t.Errorf("%s returns 404 every time: got %v", path, err)
		}
	}
}
