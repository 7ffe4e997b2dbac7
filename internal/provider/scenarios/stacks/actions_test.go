package stacks_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// restartable returns a stack, an App with an endpoint, and an instance, each with its configuration.
func restartable(t *testing.T, name string) (*TestResource, Values) {
	switch name {
	case "shop":
		s := NewShop(t)
		return s.TestResource, s.Config
	case "web":
		return NewWorld(t).App(), Web()
	}
	return NewWorld(t).Machine(), Nas()
}

// TestRestartCanBeInterruptedAtEachWrite cancels a restart, which must leave no change, and kills one, which one apply must repair.
func TestRestartCanBeInterruptedAtEachWrite(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"shop", "web", "nas"} {
		synctest.Test(t, func(t *testing.T) {
			r, config := restartable(t, name)
			r.MustApply(config)

			for write, isOver := 1, false; !isOver; write++ {
				ctx, cancel := context.WithCancel(t.Context())
				r.Incus.Meanwhile(write, ChangesObjects, func(context.Context) bool { cancel(); return true })
				progress, diagnostics := r.Invoke(ctx, "restart", Values{"name": name})
				isOver = ctx.Err() == nil
				cancel()
				r.Incus.Revive()
				if isOver && !strings.Contains(progress, "Restarted and healthy: "+name) {
					t.Fatalf("the restart of %s has failed: %s", name, Texts(diagnostics))
				}
				r.NextCommand()
				r.MustBeSettled(config)

				r.Incus.Kill(write, ChangesObjects, true)
				r.Invoke(t.Context(), "restart", Values{"name": name})
				r.Incus.Revive()
				time.Sleep(2 * time.Minute) // its lock expires
				r.NextCommand()
				r.MustNot("refresh", r.Refresh())
				r.MustApply(config)
				r.MustBeSettled(config)
			}
		})
	}
}

func TestActionsRefuseWhatOnlyAnApplyMayDo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, _ := BackedUpShop(t, backuptest.NewRepository())
		refuses := func(action string, config Values, parts ...string) {
			t.Helper()
			s.Incus.ResetRequests()
			_, diagnostics := s.Invoke(t.Context(), action, config)
			Mentions(t, diagnostics, parts...)
			if s.Incus.Count(incustest.To("PUT", "/1.0/instances/*/state")) > 0 {
				t.Errorf("the refused %s has stopped or started an instance", action)
			}
		}

		refuses("restart", Values{"name": "shpo"}, "It has:", "shop")
		refuses("restart", Values{"name": "shop", "services": []any{"wbe"}}, "It has: cron, db, web")
		refuses("switchover", Values{"name": "shop"}, "has no primary")
		refuses("backup", Values{"name": TheAgent}, "These have it: shop")

		s.MustApply(Overriding(s.Config, "cron", Values{"running": false}))
		refuses("restart", Values{"name": "shop", "services": []any{"cron"}}, "running = false")
		if progress, _ := s.Invoke(t.Context(), "restart", Values{"name": "shop"}); !strings.HasSuffix(progress, "healthy: shop-db, shop-web.") {
			t.Errorf("want a restart in the order of depends_on, without the stopped service:\n%s", progress)
		}

		s.MustApply(s.Config)
		s.MustNot("refresh", s.Refresh())
		s.KilledAtFirst("/shop-web/state$", With(s.Config, "variables", Values{"TAG": "1.1.0"}))
		refuses("restart", Values{"name": "shop"}, "an apply was interrupted")
	})
}

func TestRestartKeepsTheEndpointAtAHealthyReplica(t *testing.T) {
	t.Parallel()
	r := NewWorld(t).App()
	r.MustApply(Web())
	r.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Instance == "web-1-g0" {
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return incus.ExecResult{}, nil
	}

	progress, diagnostics := r.Invoke(t.Context(), "restart", Values{"name": "web"})
	Says(t, diagnostics, "Restart failed", "web-1-g0 runs, but is not healthy")
	if strings.Contains(progress, "web-0-g0") {
		t.Errorf("the only healthy replica was restarted:\n%s", progress)
	}
	if endpoint, _ := r.Incus.Forward(incustest.DefaultNetwork, "10.99.1.1"); endpoint.Ports[0].TargetAddress != r.Incus.Address("web-0-g0") {
		t.Error("the endpoint has left the healthy replica")
	}
}
