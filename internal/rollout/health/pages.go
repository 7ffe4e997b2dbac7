package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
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
}

// PageError means that a page doesn't work, although it has worked before.
type PageError struct {
	error
	complaint string // see page.Page
}

// AskPages asks each page that has worked once, all at the same time.
func (c *Checker) AskPages(ctx context.Context, s *Subject) error {
	pages := s.Pages.Working()
	if len(pages) == 0 || s.ended {
		return nil
	}
	if s.Seen == nil || len(s.Seen.Addresses()) == 0 {
		if err := c.See(ctx, s); err != nil {
			return err
		}
	}

	failures := make([]error, len(pages))
	var requests sync.WaitGroup
	for n, was := range pages {
		requests.Go(func() { failures[n] = c.askPage(ctx, s, was) })
	}
	requests.Wait()
	return cmp.Or(failures...)
}

func (c *Checker) askPage(ctx context.Context, s *Subject, was page.Page) error {
	now, err := was.Ask(ctx, c.Visitor.Dial(s.Target()), page.CheckLimit)
	switch {
	case now.Works(), errors.Is(err, page.ErrNoRoute):
		return nil
	case errors.Is(err, page.ErrClosed) && c.hasGivenUp(ctx, s, was.Port):
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return PageError{error: fmt.Errorf("its %s doesn't answer within %s", was, retry.Text(page.CheckLimit))}
	case err != nil:
		return PageError{error: fmt.Errorf("its %s doesn't answer: %w", was, err)}
	}
	return PageError{fmt.Errorf("its %s %s", was, now.Answer()), now.Complaint}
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
	if c.AskPages(ctx, s) == nil {
		return nil
	}

	clock := c.Reader.Clock
	gate := Gate{MinHealthy: c.Visitor.MinHealthy, Deadline: clock.Now().Add(c.Visitor.Limit)}
	gate.OnWait = c.progress(ctx, s.Name, &gate)
	pause := func(waited time.Duration) time.Duration { // each request is a line in the log, which also has the cause
		return min(max(retry.CheckPause, waited/10), retry.LongPagePause)
	}

	err := Wait(ctx, clock, &gate, pause, func(ctx context.Context) error {
		unhealthy := c.ownCheck(ctx, s)
		if unhealthy == nil {
			unhealthy = c.AskPages(ctx, s)
		}
		s.History.Add(clock.Now(), unhealthy)
		return unhealthy
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrTimeout):
		err = fmt.Errorf("its page has worked before, but did not work again within %s", retry.Text(c.Visitor.Limit))
		return GateError{withComplaint(ctx, s.Name, WithLast(err, gate.Last()))}
	case IsTerminal(err):
		return GateError{err}
	}
	return WithLast(retry.ExplainCancel(err), gate.Last())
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
