package health

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file implements the page check, which catches a new version that passes its health check but serves errors. Before an update, the provider
// records the old version's open ports and HTTP responses ("pages") as a baseline. The page check sends the same requests to the new instance, and
// package verdict compares the results.
//
// The page check runs after the instance's own health check, because a page may depend on services that start only once that check has passed.

// PageSettings holds a Checker's settings for the page check.
type PageSettings struct {
	Dial       func(renderer.Target) page.Dial
	Files      sockets.Files // reads which ports are open in an instance
	MinHealthy time.Duration // how long a page must keep working after it has failed
	Limit      time.Duration // how long a page may keep failing
	// Semaphore allows one page probe at a time. The Apps of a rollout share it, because one App may forward a request to another.
	Semaphore chan struct{}
	// DownBackends returns those backends of the App, if it is a reverse proxy, that have been unavailable at any moment after since.
	DownBackends func(ctx context.Context, since time.Time) []string
}

// PageResults holds the results of the page check of an instance.
type PageResults struct {
	Answers  page.Pages        // the latest responses
	Doubts   []verdict.Finding // differences in these responses that a working version could also show
	Unjudged []verdict.Finding // failures that an unavailable backend may have caused; their ports are no longer checked

	lastChange time.Time // when a response last differed from the one before
}

// PageError means that a page or a port that worked in the old version doesn't work in the new one.
type PageError struct{ verdict.Finding }

func (e PageError) Error() string { return e.Text }

// baseline returns the old version's responses that the instance is still compared with. It leaves out the ports whose failure may be the fault of
// an unavailable backend. A job that has exited successfully has no baseline.
func (s *Monitored) baseline() page.Pages {
	if s.ended {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.BaselinePages), func(p page.Page) bool {
		return slices.ContainsFunc(s.PageResults.Unjudged, func(f verdict.Finding) bool { return f.Port == p.Port })
	})
}

// ProbePages checks the pages and the ports once.
func (c *Checker) ProbePages(ctx context.Context, s *Monitored) error {
	if !s.baseline().HaveRequirements() { // the old version had no page or port that the new one must match
		return nil
	}
	if err := c.refreshIfNoAddress(ctx, s); err != nil {
		return err
	}

	s.PageResults.Answers = page.ProbeAll(ctx, c.PageCheck.Dial(s.Target()), s.BaselinePages.Working(), page.CheckTimeout)
	return s.recordVerdict(verdict.Of(c.gatherEvidence(ctx, s)))
}

// refreshIfNoAddress reads the instance from Incus again, unless an address is already known.
func (c *Checker) refreshIfNoAddress(ctx context.Context, s *Monitored) error {
	if s.Seen != nil && len(s.Seen.Addresses()) > 0 {
		return nil
	}
	return c.Refresh(ctx, s)
}

// gatherEvidence assembles the input for verdict.Of. It reads the open ports and the state of the backends only if the latest responses are inconclusive
// without them.
func (c *Checker) gatherEvidence(ctx context.Context, s *Monitored) verdict.Evidence {
	e := verdict.Evidence{Baseline: s.baseline(), Responses: s.PageResults.Answers, HasHealthCheck: c.HasRealCheck(s)}
	e.Wait.LastChange = s.PageResults.lastChange

	// A working page proves that its port is open, so the ports are read only if a page's port seems closed, or a required port has no working page.
	hasClosedPage := slices.ContainsFunc(e.Responses, func(p page.Page) bool { return errors.Is(p.Failure, page.ErrClosed) })
	if hasClosedPage || !e.Responses.Cover(e.Baseline.Required()) {
		if open, err := sockets.Open(ctx, c.PageCheck.Files, s.Name); err == nil { // otherwise the open ports stay unknown
			e.OpenPorts = &open
		}
	}
	if e.NeedsDown() { // the verdict depends on the backends; look back a little, because one that has only just returned may have caused the error
		e.DownBackends = c.PageCheck.DownBackends(ctx, c.Reader.Clock.Now().Add(-retry.BackendGrace))
	}
	return e
}

// recordVerdict stores the findings of a verdict in s.PageResults, and returns the first fault as a PageError.
func (s *Monitored) recordVerdict(v verdict.Verdict) error {
	s.PageResults.Doubts = v.Doubts
	s.PageResults.Unjudged = append(s.PageResults.Unjudged, v.Unjudged...)
	if len(v.Faults) == 0 {
		return nil
	}
	return PageError{v.Faults[0]}
}

// AwaitPages waits until the pages of an instance work. If they work at the first attempt, it returns immediately. Otherwise the software may still be
// migrating its data, so the instance must pass a full health gate that includes the pages.
func (c *Checker) AwaitPages(ctx context.Context, s *Monitored) error {
	if !s.baseline().HaveRequirements() {
		return nil
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	w := &pageWait{checker: c, target: s}
	defer w.endPageProbe() // releases the Semaphore
	w.gate.OnWait = c.progressLogger(ctx, s.Name, &w.gate)
	// Back off, because every request adds a line to the instance's log and could crowd out the cause of the failure.
	nextInterval := func(waited time.Duration) time.Duration {
		return min(max(retry.CheckInterval, waited/5), retry.MaxPageInterval)
	}

	err := Wait(ctx, c.Reader.Clock, &w.gate, nextInterval, w.check)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrTimeout):
		return GateError{withPageExcerpt(ctx, s.Name, WithLast(w.timeoutError(), w.gate.Last()))}
	case IsTerminal(err):
		return GateError{err}
	}
	return WithLast(retry.ExplainCancel(err), w.gate.Last())
}

// maxPageExcerpt is the maximum number of bytes that an error message quotes from a failing page.
const maxPageExcerpt = 800

// withPageExcerpt appends the error text that a failing page displays (its ErrorText) to err, with secrets masked.
func withPageExcerpt(ctx context.Context, instance string, err error) error {
	var broken PageError
	if !errors.As(err, &broken) || broken.ErrorText == "" {
		return err
	}

	words := strings.Fields(mask.Quote(ctx, instance, broken.ErrorText))
	return fmt.Errorf("%w.\nThe page says: %s", err, mask.Shorten(strings.Join(words, " "), maxPageExcerpt))
}
