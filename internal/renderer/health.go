package renderer

import (
	"context"
	"errors"
	"fmt"
)

// ErrTerminal marks an error that waiting can't fix, for example because the software rejects its configuration. The engine then
// stops waiting at once.
var ErrTerminal = errors.New("this error is permanent")

// ErrUnreachable means that no route to the instance works.
var ErrUnreachable = errors.New("could not reach the instance")

// NoopPromote implements Promote for App types whose new instances can serve as soon as they are healthy.
type NoopPromote struct{}

// Promote implements Renderer.
func (NoopPromote) Promote(_ context.Context, h Handover) error {
	return nil
}

// HealthOr returns the user's health check, falling back to the given default.
func (a App) HealthOr(ofType Health) Health {
	if a.Health == nil {
		return ofType
	}
	if a.IsService() && a.Health.Exec != nil {
		probe := *a.Health.Exec
		probe.Command = a.Reveal(probe.Command...)
		probe.Shown = "healthcheck" // a value from .env may be a password too
		return Health{Exec: &probe}
	}
	return *a.Health
}

// Probe runs the health check once. A command runs as the container's user.
func (h Health) Probe(ctx context.Context, look Prober, t Target) error {
	switch {
	case h.HTTP != nil:
		return look.HTTP(ctx, t, *h.HTTP)
	case h.TCP != nil:
		return look.TCP(ctx, t, *h.TCP)
	case h.Exec != nil:
		if h.Exec.Listens != 0 {
			if err := look.TCP(ctx, t, TCPProbe{Port: h.Exec.Listens}); err != nil {
				return err
			}
		}
		return look.Exec(ctx, t, ExecProbe{Command: h.Exec.Command, Shown: h.Exec.Shown, As: t.Process})
	}
	return Terminal(errors.New("no health check is defined"))
}

// Ports returns the TCP port of the health check, or nil if it is a command.
func (h Health) Ports() []int {
	switch {
	case h.HTTP != nil:
		return []int{h.HTTP.Port}
	case h.TCP != nil:
		return []int{h.TCP.Port}
	}
	return nil
}

// Terminal returns an error that has the text of err and also wraps ErrTerminal.
func Terminal(err error) error { return terminalError{err} }

type terminalError struct{ error }

func (e terminalError) Unwrap() []error { return []error{e.error, ErrTerminal} }

// InvalidConfiguration returns the error for a health check that can never pass, because a program rejects its configuration.
func InvalidConfiguration(program string, rejection, failedCheck error) error {
	return Terminal(fmt.Errorf("%s rejects its configuration.\nConfiguration check: %w\nHealth check: %w", program, rejection, failedCheck))
}
