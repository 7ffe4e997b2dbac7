package health

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// pageWait is one call of AwaitPages.
type pageWait struct {
	checker *Checker
	subject *Monitored
	gate    Gate
	timer   *timer                // nil until a check has failed
	checked time.Time             // when the latest check has ended
	visit   *page.BackgroundProbe // nil unless a request is open
}

var errNoTurn = errors.New("its page is asked when another one has answered")

func (w *pageWait) check(ctx context.Context) error {
	c, s := w.checker, w.subject
	evidence, unhealthy := w.look(ctx)
	if w.timer == nil && unhealthy == nil {
		return nil
	}

	now := c.Reader.Clock.Now()
	s.History.Add(now, unhealthy)
	isQueued := errors.Is(unhealthy, errNoTurn)
	if w.timer == nil {
		w.timer = c.newTimer(s.Name, &w.gate, now, c.Visitor.Limit)
	} else if isQueued { // that is not its own time
		w.timer.began = w.timer.began.Add(now.Sub(w.checked))
	}
	w.checked = now
	if unhealthy == nil || IsTerminal(unhealthy) {
		return unhealthy
	}

	hasFailed := w.visit == nil && !isQueued // a slow answer is no failure
	if hasFailed && !s.MayRestart {
		w.gate.MinHealthy = c.Visitor.MinHealthy
	}
	w.timer.judge(ctx, evidence)
	if hasFailed && s.MayRestart {
		w.gate.Deadline = w.timer.began.Add(retry.ReconnectTimeout)
	}
	return unhealthy
}

// look leaves out the instance's own check the first time, because it has just passed that.
func (w *pageWait) look(ctx context.Context) (verdict.Evidence, error) {
	c, s := w.checker, w.subject
	var unhealthy error
	if w.timer != nil {
		unhealthy = c.ownCheck(ctx, s)
	}
	if unhealthy == nil && w.visit == nil {
		unhealthy = w.beginVisit(ctx)
	}
	if w.visit != nil && !IsTerminal(unhealthy) {
		w.collect(ctx)
	}
	if unhealthy != nil {
		return verdict.Evidence{IsUnhealthy: true}, unhealthy
	}

	evidence := c.evidence(ctx, s)
	return evidence, s.note(verdict.Of(evidence))
}

func (w *pageWait) beginVisit(ctx context.Context) error {
	const noLimit = 24 * time.Hour // the end of the wait closes the request

	c, s := w.checker, w.subject
	if err := c.findAddress(ctx, s); err != nil {
		return err
	}
	queuing, stop := context.WithTimeout(ctx, retry.MaxPageInterval) // its own check goes on meanwhile
	defer stop()
	select {
	case c.Visitor.Turn <- struct{}{}:
	case <-queuing.Done():
		return errNoTurn
	}

	w.visit = page.StartProbe(ctx, c.Visitor.Dial(s.Target()), s.yardstick().Working().WithRetry().Updated(s.Visits.Answers), noLimit)
	return nil
}

// collect notes the answers. A request that takes long stays open for the next check.
func (w *pageWait) collect(ctx context.Context) {
	seen := &w.subject.Visits
	answers, isOver := w.visit.Wait(ctx, retry.MaxPageInterval)
	if !answers.HaveSameResponses(seen.Answers) {
		seen.changed = w.checker.Reader.Clock.Now()
	}
	seen.Answers = answers

	if isOver {
		w.endVisit()
	}
}

func (w *pageWait) endVisit() {
	if w.visit != nil {
		w.visit = nil
		<-w.checker.Visitor.Turn
	}
}

// timeout says why the wait has ended.
func (w *pageWait) timeout() error {
	broken, _ := errors.AsType[PageError](w.gate.Last())
	switch {
	case w.timer.timing == verdict.Idle:
		return fmt.Errorf("its page has worked before, but has had the same error for %s, without a sign of work", retry.Text(verdict.IdleLimit))
	case broken.IsClosed:
		return fmt.Errorf("port %d was open before, but did not open again within %s", broken.Port, w.timer.allowed())
	}
	return fmt.Errorf("its page has worked before, but did not work again within %s", w.timer.allowed())
}
