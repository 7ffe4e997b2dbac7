package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Web is a program that reports over HTTP whether it has reloaded its configuration.
type Web struct {
	Program string
	Port    int
	Path    string // endpoint for reloads, such as "/-/reload", which reports errors in its response
	// Metric is set instead of Path for a program that reloads on SIGHUP. It is the common prefix of two metrics at /metrics, whose names end in
	// "_successful" and "_success_timestamp_seconds".
	Metric string
	// Check is optional. It returns a command that exits with 0 if the configuration at path is valid. The command runs
	// before the new file is moved into place, and is skipped if the image doesn't have it.
	Check func(path string) []string
	// Pause waits before an unanswered request is retried. If it is nil, Reload sleeps for PauseFor.
	Pause func(ctx context.Context) error
}

var errNoShell = errors.New("a reload needs a shell, which the image lacks. Use an image that has one, such as a tag without -distroless. " +
	"Or add any variable to environment, so that the change replaces the instance")

// Reload makes a running program use a new configuration file. Only the running program can fully validate the file, so
// the file is moved into place first. If the program rejects it, the old file is restored and loaded again. Reload is
// safe to repeat after a crash.
func (w Web) Reload(ctx context.Context, machine renderer.Machine, instance string, config renderer.File) error {
	s := newSwap(w.Program, machine, instance, config)
	if err := s.sh(ctx, ":"); errors.Is(err, incus.ErrCommandNotFound) {
		return s.fail(errNoShell)
	}
	if err := s.push(ctx); err != nil {
		return s.fail(err)
	}
	if w.Check != nil {
		if err := s.check(ctx, w.Check(s.staged)); err != nil && !errors.Is(err, incus.ErrCommandNotFound) {
			return s.fail(err)
		}
	}
	ctx, cancel := uncancelled(ctx)
	defer cancel()
	if err := s.replace(ctx); err != nil {
		return s.fail(errors.Join(err, s.restore(ctx)))
	}
	if err := w.ask(ctx, s); err != nil {
		return s.fail(errors.Join(err, w.rollBack(ctx, s, err)))
	}
	return s.commit(ctx)
}

func (w Web) rollBack(ctx context.Context, s swap, cause error) error {
	if err := s.restore(ctx); err != nil {
		return err
	}
	if !errors.Is(cause, ErrRefused) {
		return nil // the program has not read the new file
	}
	if err := w.ask(ctx, s); err != nil {
		return fmt.Errorf("%s is restored, but loading it again failed: %w", s.config.Path, err)
	}
	return nil
}

// ask sends the reload request and retries if there is no response: the program may have exited because its old
// configuration was invalid, and the init system may be about to restart it.
func (w Web) ask(ctx context.Context, s swap) error {
	var unanswered error
	for range attempts {
		err := w.askOnce(ctx, s)
		if !errors.Is(err, errNoResponse) {
			return err
		}
		unanswered = err
		if err := pause(ctx, w.Pause); err != nil {
			return fmt.Errorf("%w: %w (%w)", ErrNotTaken, err, unanswered)
		}
	}
	return fmt.Errorf("%w: %w", ErrNotTaken, unanswered)
}

func (w Web) askOnce(ctx context.Context, s swap) error {
	if w.Metric != "" {
		return w.signal(ctx, s)
	}
	got, err := s.request(ctx, http.MethodPost, w.Port, w.Path)
	if err != nil {
		return err
	}
	return w.checkResponse(got)
}

// checkResponse returns nil if the reload succeeded, ErrRefused if the program rejected its configuration, and
// otherwise ErrNotTaken.
func (w Web) checkResponse(got response) error {
	switch {
	case got.status >= 200 && got.status < 300:
		return nil
	case got.status == http.StatusBadRequest || got.status >= 500:
		return fmt.Errorf("%w: %s", ErrRefused, got.text())
	}
	return fmt.Errorf("%w: POST %s on port %d returned %d: %s", ErrNotTaken, w.Path, w.Port, got.status, got.text())
}
