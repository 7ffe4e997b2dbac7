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

// This file has the page check. It follows an instance's own check, because a page may need the services that wait for that.

// PageSettings holds a Checker's settings for the page check.
type PageSettings struct {
	Dial       func(renderer.Target) page.Dial
	Files      sockets.Files
	MinHealthy time.Duration // for a page that has failed
	Limit      time.Duration // how long a page may fail
	// Turn has room for one visit. The Apps of a group share it, because a request to one may be passed on to another.
	Turn chan struct{}
	// Down names the stacks and Apps behind a proxy that have not served without a break since a time.
	Down func(ctx context.Context, since time.Time) []string
}

// PageResults holds the results of the page check of an instance.
type PageResults struct {
	Answers  page.Pages        // the latest ones
	Doubts   []verdict.Finding // about these
	Unjudged []verdict.Finding // their pages are not asked again

	changed time.Time // see verdict.Wait
}

// PageError means that a page or a port doesn't work, although it has worked before.
type PageError struct{ verdict.Finding }

func (e PageError) Error() string { return e.Text }

// yardstick returns what the instance is still held against.
func (s *Monitored) yardstick() page.Pages {
	if s.ended {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.Pages), func(p page.Page) bool {
		return slices.ContainsFunc(s.Visits.Unjudged, func(f verdict.Finding) bool { return f.Port == p.Port })
	})
}

// ProbePages checks the pages and the ports once.
func (c *Checker) ProbePages(ctx context.Context, s *Monitored) error {
	if !s.yardstick().HaveRequirements() {
		return nil
	}
	if err := c.findAddress(ctx, s); err != nil {
		return err
	}

	s.Visits.Answers = page.ProbeAll(ctx, c.Visitor.Dial(s.Target()), s.Pages.Working(), page.CheckTimeout)
	return s.note(verdict.Of(c.evidence(ctx, s)))
}

func (c *Checker) findAddress(ctx context.Context, s *Monitored) error {
	if s.Seen != nil && len(s.Seen.Addresses()) > 0 {
		return nil
	}
	return c.Refresh(ctx, s)
}

// evidence reads what the latest answers leave open.
func (c *Checker) evidence(ctx context.Context, s *Monitored) verdict.Evidence {
	e := verdict.Evidence{Before: s.yardstick(), Answers: s.Visits.Answers, IsChecked: c.Checked(s)}
	e.Wait.Changed = s.Visits.changed

	hasClosedPage := slices.ContainsFunc(e.Answers, func(p page.Page) bool { return errors.Is(p.Failure, page.ErrClosed) })
	if hasClosedPage || !e.Answers.Cover(e.Before.Required()) {
		if open, err := sockets.Open(ctx, c.Visitor.Files, s.Name); err == nil {
			e.Open = &open
		}
	}
	if e.NeedsDown() {
		e.Down = c.Visitor.Down(ctx, c.Reader.Clock.Now().Add(-retry.BackendGrace))
	}
	return e
}

// note returns the first fault of a verdict.
func (s *Monitored) note(v verdict.Verdict) error {
	s.Visits.Doubts = v.Doubts
	s.Visits.Unjudged = append(s.Visits.Unjudged, v.Unjudged...)
	if len(v.Faults) == 0 {
		return nil
	}
	return PageError{v.Faults[0]}
}

// AwaitPages returns after one request if the pages work. Otherwise the software may be migrating its data, and must pass a whole gate with them.
func (c *Checker) AwaitPages(ctx context.Context, s *Monitored) error {
	if !s.yardstick().HaveRequirements() {
		return nil
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	w := &pageWait{checker: c, subject: s}
	defer w.endVisit()
	w.gate.OnWait = c.progress(ctx, s.Name, &w.gate)
	pause := func(waited time.Duration) time.Duration { // each request is a line in the log, which also has the cause
		return min(max(retry.CheckInterval, waited/5), retry.MaxPageInterval)
	}

	err := Wait(ctx, c.Reader.Clock, &w.gate, pause, w.check)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrTimeout):
		return GateError{withComplaint(ctx, s.Name, WithLast(w.timeout(), w.gate.Last()))}
	case IsTerminal(err):
		return GateError{err}
	}
	return WithLast(retry.ExplainCancel(err), w.gate.Last())
}

// maxComplaint is in bytes.
const maxComplaint = 800

func withComplaint(ctx context.Context, instance string, err error) error {
	var broken PageError
	if !errors.As(err, &broken) || broken.Complaint == "" {
		return err
	}

	words := strings.Fields(mask.Quote(ctx, instance, broken.Complaint))
	return fmt.Errorf("%w.\nThe page says: %s", err, mask.Shorten(strings.Join(words, " "), maxComplaint))
}
