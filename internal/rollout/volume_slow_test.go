package rollout_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// These calls are slow on storage drivers that copy a whole volume for each snapshot.
var (
	snapshots = incustest.To(http.MethodPost, "/1.0/storage-pools/*/volumes/custom/*/snapshots")
	drops     = incustest.To(http.MethodDelete, "/1.0/storage-pools/*/volumes/custom/*/snapshots/*")
)

// restores matches the API call that restores a snapshot.
func restores(r incustest.Request) bool {
	return incustest.To(http.MethodPut, "/1.0/storage-pools/*/volumes/custom/*")(r) && strings.Contains(string(r.Body), `"restore"`)
}

func (s *sim) slowRestores(takes time.Duration) {
	s.Server.Meanwhile(0, restores, func(ctx context.Context) bool {
		return retry.SystemClock{}.Sleep(ctx, takes) == nil
	})
}

// slowToBoot sets how long instances are unhealthy after their start.
func (s *sim) slowToBoot(takes time.Duration) {
	healthy := s.Health
	s.Health = func(instance, version string, age time.Duration) error {
		if age < takes {
			return errors.New("starting")
		}
		return healthy(instance, version, age)
	}
}

func TestRecreateWaitsForSlowSnapshot(t *testing.T) {
	for _, takes := range []time.Duration{time.Minute, 30 * time.Minute} {
		t.Run(takes.String(), func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Exclusive()
				s.slowToBoot(5 * time.Second)
				s.MustCreate()
				s.Fill("precious")
				s.Server.Slow(snapshots, takes)
				s.Server.Slow(drops, takes)
				s.Must(s.Upgrade("1.1.0"))
				s.CheckData("after the update")
				s.Expect("after the update", "web active 1.1.0 Running → nothing")
			})
		})
	}
}

func TestCreateWithExistingDataWaitsForSlowSnapshot(t *testing.T) {
	for _, takes := range []time.Duration{time.Minute, 15 * time.Minute} {
		t.Run(takes.String(), func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Exclusive()
				s.slowToBoot(5 * time.Second)
				s.MustCreate()
				s.Fill("found")
				s.Must(s.DestroyApp())
				s.Server.Slow(snapshots, takes)
				s.Must(s.Create())
				s.CheckData("after the creation")
			})
		})
	}
}

func TestRollbackWaitsForSlowRestore(t *testing.T) {
	for name, tc := range map[string]struct {
		begin func(*sim) // prepares the run that fails
		run   func(*sim) error
		after string
	}{
		"recreate update": {
			func(*sim) {},
			func(s *sim) error { _, err := s.Upgrade("2.0.0"); return err },
			"web active 1.0.0 Running → nothing",
		},
		"create with an existing volume": {
			func(s *sim) {
				s.Must(s.DestroyApp())
				s.Desired = s.To("2.0.0")
			},
			func(s *sim) error { _, err := s.Create(); return err },
			" → nothing",
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Exclusive()
				s.MustCreate()
				s.Fill("precious")
				tc.begin(s)
				s.slowRestores(30 * time.Minute)
				began := time.Now()
				err := tc.run(s)
				if err == nil || errors.Is(err, rollout.ErrRollbackFailed) {
					t.Errorf("the run ended with %v, want a rollback", err)
				}
				if took := time.Since(began); took < 30*time.Minute {
					t.Errorf("the run took only %s, although the restore takes 30m", took)
				}
				s.Expect("after the rollback", tc.after)
				s.expectContent(s.Volume(), s.Data)
			})
		})
	}
}

// TestRollbackDoesNotWaitForHangingStart expects that a rollback waits for a slow restore of the data, but not for a start that
// takes a day.
func TestRollbackDoesNotWaitForHangingStart(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.MustCreate()
		s.Fill("precious")
		s.slowRestores(30 * time.Minute)
		starts := 0
		s.Server.Slow(func(r incustest.Request) bool {
			if !stateTo("web", "start")(r) {
				return false
			}
			starts++
			return starts > 1 // the first start is that of the new instance
		}, 24*time.Hour)
		began := time.Now()
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRollbackFailed)
		if took := time.Since(began); took < 30*time.Minute || took > 45*time.Minute {
			t.Errorf("the run took %s, want between 30m, which the restore takes, and 45m", took)
		}
	})
}
