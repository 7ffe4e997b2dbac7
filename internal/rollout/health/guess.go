package health

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Without a check from the user or the image, the provider guesses a port. That guess is required only once it has been right.

// guessedPort returns the port of an instance's check, or 0 if the check is no guess.
func guessedPort(kind renderer.Renderer, a renderer.App, i *inventory.Instance) int {
	if a.HealthGuessed {
		return a.Health.Port()
	}
	return checkOfInstance(kind, a, i).health().Port()
}

// excused reports whether an instance was promoted without an answer on its guessed port.
func excused(kind renderer.Renderer, a renderer.App, i *inventory.Instance) bool {
	return i != nil && i.Config[app.KeyUnanswered] != "" && guessedPort(kind, a, i) != 0
}

func withoutCheck(a renderer.App) renderer.App {
	a.Health, a.IgnoresImageCheck = nil, true
	return a
}

// ListensNow reports whether an instance with app.KeyUnanswered has begun to listen on that port.
func (c *Checker) ListensNow(ctx context.Context, i *inventory.Instance) bool {
	ctx, stop := context.WithTimeout(ctx, c.Timeout)
	defer stop()
	port, _ := strconv.Atoi(i.Config[app.KeyUnanswered])
	return c.Look.TCP(ctx, TargetOf(i), renderer.TCPProbe{Port: port}) == nil
}

// neverHealthy decides about an instance whose checks have failed for some time, and never passed. It returns the error of the check.
func (c *Checker) neverHealthy(s *Monitored, waited time.Duration, unhealthy error) error {
	switch {
	case s.Patience > 0 && waited >= s.Patience:
		return AsTerminal(WithLast(fmt.Errorf("its healthcheck has used up its retries after %s. If the software needs longer, set start_period there, "+
			"or rollout.healthy_deadline", retry.Seconds(waited)), unhealthy))
	case !s.GuessUntil.IsZero() && !c.Reader.Clock.Now().Before(s.GuessUntil):
		s.Unanswered = guessedPort(c.Type, s.App, s.Seen)
	}
	return unhealthy
}
