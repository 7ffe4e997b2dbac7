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

// This file handles guessed health checks. If neither the user nor the image defines a check, the provider guesses a TCP port and checks that it is
// open. The guess may be wrong, so an instance that never listens on the port can still be promoted. It is then tagged with app.KeyUnanswered. Once an
// instance has listened on the port, its successors must do so too.

// guessedPort returns the port of an instance's guessed health check, or 0 if the check is not guessed.
func guessedPort(kind renderer.Renderer, a renderer.App, i *inventory.Instance) int {
	if a.HealthGuessed {
		return a.Health.Port()
	}
	// A check from the image has a port only if the image has no HEALTHCHECK, so that its first exposed port is the guess.
	return storedImageCheck(kind, a, i).asHealth().Port()
}

// isExemptFromGuess reports whether an instance was promoted although it never listened on its guessed port.
func isExemptFromGuess(kind renderer.Renderer, a renderer.App, i *inventory.Instance) bool {
	return i != nil && i.Config[app.KeyUnanswered] != "" && guessedPort(kind, a, i) != 0
}

// withoutCheck returns a copy of the App that has no health check, not even one from its image.
func withoutCheck(a renderer.App) renderer.App {
	a.Health, a.IgnoresImageCheck = nil, true
	return a
}

// ListensNow reports whether an instance has begun to listen on the port in its app.KeyUnanswered tag.
func (c *Checker) ListensNow(ctx context.Context, i *inventory.Instance) bool {
	ctx, stop := context.WithTimeout(ctx, c.Timeout)
	defer stop()
	port, _ := strconv.Atoi(i.Config[app.KeyUnanswered])
	return c.Prober.TCP(ctx, TargetOf(i), renderer.TCPProbe{Port: port}) == nil
}

// handleNeverHealthy handles a failed check of an instance that has not passed any check yet, and returns the error to report for it. After s.StartupTimeout,
// the error becomes terminal. After s.GuessUntil, the guessed port is given up, so that later checks skip it.
func (c *Checker) handleNeverHealthy(s *Monitored, waited time.Duration, unhealthy error) error {
	switch {
	case s.StartupTimeout > 0 && waited >= s.StartupTimeout:
		return AsTerminal(WithLast(fmt.Errorf("its healthcheck has used up its retries after %s. If the software needs longer, set start_period there, "+
			"or rollout.healthy_deadline", retry.Seconds(waited)), unhealthy))
	case !s.GuessUntil.IsZero() && !c.Reader.Clock.Now().Before(s.GuessUntil):
		s.GivenUpPort = guessedPort(c.Type, s.App, s.Seen) // records the port that was given up
	}
	return unhealthy
}
