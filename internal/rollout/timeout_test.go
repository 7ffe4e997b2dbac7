package rollout_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// setTimeout sets a timeout for the following runs, like the attribute `timeouts`.
func (s *sim) setTimeout(limit time.Duration) {
	ctx, stop := context.WithTimeoutCause(s.T.Context(), limit, fmt.Errorf("timeouts of %s exceeded: %w", limit, context.DeadlineExceeded))
	s.T.Cleanup(stop)
	s.Ctx = ctx
}

func TestDestroyEndsWithItsTimeout(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Server.Slow(incustest.To("PUT", "/1.0/instances/*/state"), time.Minute)
		s.setTimeout(5 * time.Second)
		begin := time.Now()
		_, err := s.DestroyApp()
		if took := time.Since(begin); err == nil || took > 6*time.Second {
			t.Fatalf("the destroy took %s with a timeout of 5s, and ended with: %v", took, err)
		}
		for _, part := range []string{"timeouts of 5s exceeded", "Not deleted and still in state: web-0-g0, web-1-g0.", "increase timeouts"} {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("the error doesn't contain %q: %v", part, err)
			}
		}
		s.Ctx = nil
		s.Server.Revive()
		if _, err := s.DestroyApp(); err != nil {
			t.Errorf("the next destroy failed: %v", err)
		}
		s.Expect("after the next destroy", " → nothing")
	})
}

func TestTimeoutIsNotReportedAsCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 1)
		s.Server.Meanwhile(1, incustest.To("POST", "/1.0/instances"), func(call context.Context) bool {
			<-call.Done()
			return false
		})
		s.setTimeout(5 * time.Second)
		if _, err := s.Create(); err == nil || strings.Contains(err.Error(), "cancelled") || !strings.Contains(err.Error(), "increase timeouts") {
			t.Errorf("want an error about the timeout, got: %v", err)
		}
	})
}

func TestTimedOutCreateReportsWhetherInstanceRemains(t *testing.T) {
	for took, want := range map[time.Duration]string{20 * time.Second: "Everything that was created has been removed.", 5 * time.Minute: "still creating"} {
		t.Run(took.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSim(t, 1)
				s.Server.Slow(incustest.To("POST", "/1.0/instances"), took)
				s.setTimeout(5 * time.Second)
				result, err := s.Create()
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("want %q, got: %v", want, err)
				}
				time.Sleep(took)
				if there := s.Has() != " → nothing"; there != result.Remains(err) {
					t.Errorf("saved to state: %t, but the server has %s", result.Remains(err), s.Has())
				}
			})
		})
	}
}
