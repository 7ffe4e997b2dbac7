package rollout_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// killCreateAtEnd kills a create when all instances serve, but before their tags say that the create is complete.
func (s *sim) killCreateAtEnd(first string) {
	s.T.Helper()
	patches := 0
	s.Server.Kill(1, func(r incustest.Request) bool {
		if patchOf(first)(r) {
			patches++
		}
		return patches == 2 // the first change is the promotion
	}, false)
	_, _ = s.Create() // may report success even though its last write was lost
	s.Server.Revive()
}

func TestResumedCreateKeepsServingInstances(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.killCreateAtEnd("web-0-g0")
		s.Expect("after the kill", rollouttest.SimOld)
		s.Desired.Replicas.Count, s.Desired.App.Replicas = 3, 3
		s.Server.FailNth(1, patchOf("web-2-g0"), 400, "no")
		result, err := s.Create()
		s.Fails(result, err).As(rollout.ErrRolledBack, "promote web-2-g0: no")
		if strings.Contains(err.Error(), "Everything that was created") {
			t.Errorf("the create ended with %v, want a rollback that keeps the serving instances", err)
		}
		s.Expect("after the failure", rollouttest.SimOld)
	})
}

// TestCreateNeverReplacesInstancesThatServed creates an App whose instances already serve: an earlier create was killed before
// Terraform saved its state. The plan shows a new App, so the run must not replace these instances.
func TestCreateNeverReplacesInstancesThatServed(t *testing.T) {
	for name, first := range map[string]string{"an App": "web-0-g0", "a machine": "web"} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, s *sim) {
				if first == "web" {
					s.Machine()
				}
				s.killCreateAtEnd(first)
				before := s.Has()
				time.Sleep(72 * time.Hour)
				s.Fails(s.Apply(t.Context(), rollouttest.ToCreate(s.To("1.1.0")))).As(inventory.ErrExists, "terraform import")
				s.Expect("afterwards", before)
				s.MustCreate() // with the same version
			})
		})
	}
}

func TestUndeletableInstanceIsNotTaggedAsCreating(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Server.Kill(1, incustest.To(http.MethodPut, "/1.0/instances/web-g0/state"), false)
		s.Killed(s.Create())
		s.Server.FailOperation(0, incustest.To(http.MethodDelete, "/1.0/instances/web-g0"), "Not a Btrfs subvolume")
		s.MustCreate()
		if _, err := s.Create(); !errors.Is(err, inventory.ErrExists) {
			t.Errorf("the second create ended with %v, want an error that the App exists: %s", err, s.Has())
		}
	})
}

// TestExistingDataIsRestoredIfCreateNeverServed creates an App on existing volumes. The new instances migrate the data before the
// create fails.
func TestExistingDataIsRestoredIfCreateNeverServed(t *testing.T) {
	for name, tc := range map[string]struct {
		endpoint bool
		fails    incustest.Match
	}{
		"promotion of the last replica fails, without an endpoint": {false, patchOf("web-1")},
		"promotion of the last replica fails":                      {true, patchOf("web-1")},
		"promotion of the first replica fails":                     {true, patchOf("web-0")},
		"creation of the endpoint fails":                           {true, incustest.To(http.MethodPost, "/1.0/networks/*/forwards")},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, s *sim) {
				if !tc.endpoint {
					s.Desired.Endpoint = nil
				}
				s.leaveData("web-0-data", "web-1-data")
				s.Server.FailNth(1, tc.fails, 400, "no")
				s.Fails(s.Create()).Because(": no (Incus API")
				s.expectContent("web-0-data", "found")
				s.expectContent("web-1-data", "found")
			})
		})
	}
}

// TestFailedCleanupDoesNotFailTheCreate expects a warning instead of an error. After an error, Terraform would destroy the App and
// create it again.
func TestFailedCleanupDoesNotFailTheCreate(t *testing.T) {
	for name, fails := range map[string]incustest.Match{
		"the endpoint's confirmation": changesOfForwards,
		"the removal of a snapshot":   incustest.To(http.MethodDelete, "/1.0/storage-pools/*/volumes/custom/*/snapshots/*"),
		"the tag that the create is complete": func(r incustest.Request) bool {
			return patchOf("web")(r) && strings.Contains(string(r.Body), `creating":"false"`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Desired.Rollout.AllowDowntime = true
				s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
				s.MustCreate()
				s.Must(s.DestroyApp())
				s.Server.FailNth(0, fails, 400, "no")
				result := s.Must(s.Create())
				if !slices.ContainsFunc(result.Warnings, func(w app.Warning) bool { return w.Title == "Cleanup incomplete" }) {
					t.Errorf("the warnings are %v, want \"Cleanup incomplete\"", result.Warnings)
				}
				s.Expect("afterwards", "web active 1.0.0 Running → web")
			})
		})
	}
}

func TestFilePushIsRetriedWhileIncusRestartsItsFileServer(t *testing.T) {
	for _, message := range []string{
		"dial unix /proc/self/fd/26/forkfile.sock: connect: no such file or directory",
		"read unix @->/proc/self/fd/46/forkfile.sock: read: connection reset by peer",
	} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			s.Server.FailNth(1, incustest.To(http.MethodPost, "/1.0/instances/*/files"), 500, message)
			s.MustCreate()
		})
	}
}

// TestStartingCandidateIsReplaced starts the stopped candidate of a killed run just before the next run deletes it.
func TestStartingCandidateIsReplaced(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		started := incustest.To(http.MethodPut, "/1.0/instances/web-g1/state")
		s.Server.Kill(1, started, false)
		s.Killed(s.Upgrade("1.1.0"))
		s.Server.Meanwhile(1, func(r incustest.Request) bool { return r.Mutating() && strings.Contains(r.Path, "/web-g1") }, func(ctx context.Context) bool {
			s.byHand("web-g1", "start")
			return true
		})
		s.Must(s.Upgrade("1.1.0"))
		s.Expect("after the next run", "web-g1 active 1.1.0 Running → web-g1")
	})
}

func TestOldInstanceIsDeletedAlthoughALateRestartUndoesItsStop(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		for n := 1; n <= 2; n++ { // the first deletion comes before any stop of Delete
			s.Server.Meanwhile(n, incustest.To(http.MethodDelete, "/1.0/instances/web-g0"), func(context.Context) bool {
				s.byHand("web-g0", "start")
				return true
			})
		}
		s.Must(s.Upgrade("1.1.0"))
		s.Expect("after the update", "web-g1 active 1.1.0 Running → web-g1")
	})
}

// gateway is an HTTP proxy in front of Incus. It returns an error for the first request that creates an instance, but still
// forwards that request after a delay.
type gateway struct {
	server http.RoundTripper
	status int
	late   time.Duration // delay of the forwarded request
	gaveUp bool          // the first request was answered
}

// RoundTrip implements http.RoundTripper.
func (g *gateway) RoundTrip(r *http.Request) (*http.Response, error) {
	if g.gaveUp || r.Method != http.MethodPost || r.URL.Path != "/1.0/instances" {
		return g.server.RoundTrip(r)
	}
	g.gaveUp = true
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	later := r.Clone(context.WithoutCancel(r.Context()))
	later.Body = io.NopCloser(bytes.NewReader(body))
	time.AfterFunc(g.late, func() {
		if resp, err := g.server.RoundTrip(later); err == nil {
			resp.Body.Close()
		}
	})
	return &http.Response{
		StatusCode: g.status, Header: http.Header{"Content-Type": {"text/html"}}, Request: r,
		Body: io.NopCloser(strings.NewReader("<html>the gateway gave up</html>")),
	}, nil
}

func TestLateInstanceIsRemovedAfterGatewayError(t *testing.T) {
	for _, status := range []int{http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Incus = s.Server.Client(t, func(cfg *incus.Config) {
					cfg.Transport = &gateway{server: cfg.Transport, status: status, late: 5 * time.Second}
				})
				if _, err := s.Create(); err == nil || !strings.Contains(err.Error(), "Everything that was created has been removed") {
					t.Errorf("the create ended with %v, want an error that everything was removed", err)
				}
				time.Sleep(time.Minute)
				s.Expect("a minute later", " → nothing")
			})
		})
	}
}

func TestFailedCreateIsSavedToStateIfInstancesMayRemain(t *testing.T) {
	something := inventory.App{Replicas: map[string]*inventory.Replica{"0": {Candidate: &inventory.Instance{Name: "web-0-g0"}}}}
	for _, c := range []struct {
		what   string
		result rollout.Result
		err    error
		want   bool
	}{
		{"refused before the first change, because the App exists", rollout.Result{App: something}, inventory.ErrExists, false},
		{"refused before the first change, because the configuration is invalid", rollout.Result{App: something}, inventory.ErrRefused, false},
		{"server offline before the first change", rollout.Result{App: something}, errors.New("connection refused"), false},
		{"an instance name was in use", rollout.Result{Begun: true, App: something}, inventory.ErrExists, true},
		{"the second replica was refused", rollout.Result{Begun: true, App: something}, inventory.ErrRefused, true},
		{"a health check timed out", rollout.Result{Begun: true, App: something}, rollout.ErrGate, true},
		{"rolled back to the previous instances", rollout.Result{Begun: true, App: something}, errors.Join(rollout.ErrRolledBack, rollout.ErrGate), false},
		{"an instance that served before can't be started", rollout.Result{Begun: true, Served: true, App: something}, errors.New("start web-0-g0: no"), false},
		{"instances served before, and a new instance can't be removed", rollout.Result{Begun: true, Served: true, App: something}, rollout.ErrRollbackFailed, false},
		{"another run has taken the lock", rollout.Result{Begun: true, App: something}, fmt.Errorf("%w: bob@desk has it", lease.ErrLost), false},
		{"all created instances were removed", rollout.Result{Begun: true}, inventory.ErrExists, false},
		{"the rollback failed, and the server can't be read", rollout.Result{Begun: true}, fmt.Errorf("%w: delete web-0-g0", rollout.ErrRollbackFailed), true},
	} {
		if got := c.result.Remains(c.err); got != c.want {
			t.Errorf("%s: saved to state: %t, want %t", c.what, got, c.want)
		}
	}
}

// TestResumedCreateNeverTaintsServingInstances continues a create that was killed when all instances served. The second create
// fails. The serving instances must not be tainted in state, because the next apply would destroy them.
func TestResumedCreateNeverTaintsServingInstances(t *testing.T) {
	for name, spoil := range map[string]func(s *sim){
		"a new replica is unhealthy and is kept": func(s *sim) {
			s.Scaled(3)
			s.Desired.OnFailure = plan.Keep
			s.Unhealthy("web-2-g0")
		},
		"a new replica can't be removed": func(s *sim) {
			s.Scaled(3)
			s.Server.HalfMakeNth(1, incustest.To(http.MethodPost, "/1.0/instances"))
		},
		"a stopped replica can't be started": func(s *sim) {
			s.byHand("web-1-g0", "stop")
			s.Server.FailOperation(0, stateTo("web-1-g0", "start"), "no")
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, s *sim) {
				s.killCreateAtEnd("web-0-g0")
				time.Sleep(72 * time.Hour)
				spoil(s)
				result, err := s.Create()
				if err == nil {
					t.Fatal("the create succeeded, want an error")
				}
				if result.Remains(err) {
					t.Errorf("the App is tainted in state, so the next apply would destroy serving instances: %s", s.Has())
				}
			})
		})
	}
}

func TestReplicaIsRemovedIfNameOfAnotherReplicaIsInUse(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.Server.Meanwhile(1, incustest.To(http.MethodGet, "/1.0/operations/*/wait"), func(ctx context.Context) bool {
			<-ctx.Done() // cancelled by the other replica's error while web-0-g0 is created
			return true
		})
		makes := func(r incustest.Request) bool {
			return incustest.To(http.MethodPost, "/1.0/instances")(r) && strings.Contains(string(r.Body), "web-1-g0")
		}
		s.Server.Meanwhile(1, makes, func(ctx context.Context) bool {
			time.Sleep(10 * time.Second)
			made, err := s.Incus.CreateInstance(ctx, incus.InstancesPost{Name: "web-1-g0", Source: incus.InstanceSource{Type: "image", Alias: "web/1.0.0"}})
			if err == nil {
				err = made.Wait(ctx)
			}
			if err != nil {
				t.Error(err)
			}
			return true
		})
		_, err := s.Create()
		if !errors.Is(err, inventory.ErrExists) {
			t.Errorf("the create ended with %v, want an error that web-1-g0 exists", err)
		}
		if _, there := s.Server.Instance("web-0-g0"); there {
			t.Errorf("web-0-g0 still exists after the error %v", err)
		}
		if _, there := s.Server.Instance("web-1-g0"); !there {
			t.Error("the existing instance web-1-g0 was deleted")
		}
	})
}
