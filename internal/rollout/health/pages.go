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
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file has the page check. It follows an instance's own check, because a page may need the services that wait for that.

// Visitor is what a Checker needs for the page check.
type Visitor struct {
	Dial func(renderer.Target) page.Dial
	// Listens reports whether an instance listens on any port.
	Listens    func(ctx context.Context, instance string) bool
	Required   []int         // the ports that must stay open. A new version may give up any other one.
	MinHealthy time.Duration // for a page that has failed
	Limit      time.Duration // how long a page may fail
	// Turn has room for one visit. The Apps of a group share it, because a request to one may be passed on to another.
	Turn chan struct{}
	// Down names the stacks and Apps behind a proxy that have not served without a break since a time.
	Down func(ctx context.Context, since time.Time) []string
}

// PageError means that a page doesn't work, although it has worked before.
type PageError struct {
	error
	complaint string // see page.Page
}

// AskPages asks each page that has worked once.
func (c *Checker) AskPages(ctx context.Context, s *Subject) error {
	if !s.hasPages() {
		return nil
	}
	if err := c.findAddress(ctx, s); err != nil {
		return err
	}

	s.Answers = page.Survey(ctx, c.Visitor.Dial(s.Target()), s.Pages.Working(), page.CheckLimit)
	return c.judge(ctx, s)
}

func (s *Subject) hasPages() bool { return len(s.Pages.Working()) > 0 && !s.ended }

func (c *Checker) findAddress(ctx context.Context, s *Subject) error {
	if s.Seen != nil && len(s.Seen.Addresses()) > 0 {
		return nil
	}
	return c.See(ctx, s)
}

func (c *Checker) judge(ctx context.Context, s *Subject) error {
	var down []string
	if slices.ContainsFunc(s.Answers, page.Page.BlamesBackend) {
		down = c.Visitor.Down(ctx, s.Seen.LastStart)
	}

	for _, now := range s.Answers {
		switch {
		case now.Works():
		case now.BlamesBackend() && len(down) > 0:
			s.Pages = slices.DeleteFunc(slices.Clone(s.Pages), func(p page.Page) bool { return p.Port == now.Port })
			s.Unjudged = append(s.Unjudged, fmt.Sprintf("its %s %s while %s is down or in a rollout", now, now.Result(), strings.Join(down, ", ")))
		case errors.Is(now.Failure, page.ErrClosed) && c.hasGivenUp(ctx, s, now.Port):
		default:
			return PageError{fmt.Errorf("its %s %s", now, now.Result()), now.Complaint}
		}
	}
	return nil
}

// hasGivenUp reports whether an instance serves without a port that is closed.
func (c *Checker) hasGivenUp(ctx context.Context, s *Subject, port int) bool {
	if slices.Contains(c.Visitor.Required, port) {
		return false
	}
	return c.Checked(s) || c.Visitor.Listens(ctx, s.Name)
}

// AwaitPages returns after one request if the pages work. Otherwise the software may be migrating its data, and must pass a whole gate with them.
func (c *Checker) AwaitPages(ctx context.Context, s *Subject) error {
	if !s.hasPages() {
		return nil
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	w := &pageWait{checker: c, subject: s}
	defer w.endVisit()
	w.gate.OnWait = c.progress(ctx, s.Name, &w.gate)
	pause := func(waited time.Duration) time.Duration { // each request is a line in the log, which also has the cause
		return min(max(retry.CheckPause, waited/5), retry.LongPagePause)
	}

	err := Wait(ctx, c.Reader.Clock, &w.gate, pause, w.check)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrTimeout):
		err = fmt.Errorf("its page has worked before, but did not work again within %s", retry.Text(c.Visitor.Limit))
		return GateError{withComplaint(ctx, s.Name, WithLast(err, w.gate.Last()))}
	case IsTerminal(err):
		return GateError{err}
	}
	return WithLast(retry.ExplainCancel(err), w.gate.Last())
}

// pageWait is one call of AwaitPages.
type pageWait struct {
	checker *Checker
	subject *Subject
	gate    Gate
	began   time.Time   // zero during the first check
	visit   *page.Visit // nil unless a request is open
}

func (w *pageWait) check(ctx context.Context) error {
	c, s := w.checker, w.subject
	isFirst := w.began.IsZero()
	var unhealthy error
	if !isFirst {
		unhealthy = c.ownCheck(ctx, s)
	}
	if unhealthy == nil {
		unhealthy = w.ask(ctx)
	}
	if unhealthy == nil {
		unhealthy = c.judge(ctx, s)
	}

	now := c.Reader.Clock.Now()
	if isFirst {
		w.began = now
	}
	if isFirst && unhealthy == nil {
		return nil
	}

	s.History.Add(now, unhealthy)
	w.gate.Deadline = w.began.Add(c.Visitor.Limit)
	switch isSlow := w.visit != nil; {
	case s.MayRestart && isSlow:
		w.gate.Deadline = w.began.Add(min(c.Visitor.Limit, retry.HangLimit))
	case s.MayRestart:
		w.gate.Deadline = w.began.Add(retry.ReconnectLimit)
	case unhealthy != nil && !isSlow:
		w.gate.MinHealthy = c.Visitor.MinHealthy
	}
	return unhealthy
}

// ask updates the answers of the subject. It repeats no request that is still open.
func (w *pageWait) ask(ctx context.Context) error {
	const noLimit = 24 * time.Hour // the end of the wait closes the request

	c, s := w.checker, w.subject
	if w.visit == nil {
		if err := c.findAddress(ctx, s); err != nil {
			return err
		}
		select {
		case c.Visitor.Turn <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		w.visit = page.Begin(ctx, c.Visitor.Dial(s.Target()), s.Pages.Working().Afresh().Updated(s.Answers), noLimit)
	}

	answers, isOver := w.visit.Wait(ctx, retry.LongPagePause)
	s.Answers = answers
	if isOver {
		w.endVisit()
	}
	return nil
}

func (w *pageWait) endVisit() {
	if w.visit != nil {
		w.visit = nil
		<-w.checker.Visitor.Turn
	}
}

// maxComplaint is in bytes.
const maxComplaint = 800

func withComplaint(ctx context.Context, instance string, err error) error {
	var broken PageError
	if !errors.As(err, &broken) || broken.complaint == "" {
		return err
	}
	return fmt.Errorf("%w.\nThe page says: %s", err, mask.Shorten(mask.Quote(ctx, instance, broken.complaint), maxComplaint))
}
