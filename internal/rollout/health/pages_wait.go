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

// This file contains the polling steps of Checker.AwaitPages, which waits until the HTTP pages that worked in the old version also work in the new
// instance. The requests run in the background, so that a slow response can span several steps while the instance's own health check continues.

// pageWait holds the state of one call to AwaitPages.
type pageWait struct {
	checker   *Checker
	target    *Monitored
	gate      Gate
	adjuster  *deadlineAdjuster     // moves the gate's deadline; nil until a step has failed
	lastCheck time.Time             // when the latest step finished
	pageProbe *page.BackgroundProbe // the running page probe, or nil
}

// errProbeQueued means that the page probe has to wait for that of another instance. Only one runs at a time, because one App may forward a request to
// another; see PageSettings.Semaphore.
var errProbeQueued = errors.New("its page is asked when another one has answered")

// check performs one polling step, and adjusts the gate to its result. The gate starts with a MinHealthy of zero, so it passes immediately if the first
// step succeeds.
func (w *pageWait) check(ctx context.Context) error {
	c, s := w.checker, w.target
	evidence, unhealthy := w.probe(ctx)
	isFirstStep := w.adjuster == nil
	if isFirstStep && unhealthy == nil {
		return nil
	}

	now := c.Reader.Clock.Now()
	s.History.Add(now, unhealthy)
	isQueued := errors.Is(unhealthy, errProbeQueued)
	if isFirstStep {
		w.adjuster = c.newDeadlineAdjuster(s.Name, &w.gate, now, c.PageCheck.Limit)
	} else if isQueued { // time spent in the queue doesn't count against the deadline
		w.adjuster.began = w.adjuster.began.Add(now.Sub(w.lastCheck))
	}
	w.lastCheck = now
	if unhealthy == nil || IsTerminal(unhealthy) {
		return unhealthy
	}

	// A probe that is still running or queued is merely slow. After a real failure, the pages must keep working for a while before the gate passes.
	// If the caller can restart the instance (MayRestart), the wait gives up early instead, so that the restart comes sooner.
	hasFailed := w.pageProbe == nil && !isQueued
	if hasFailed && !s.MayRestart {
		w.gate.MinHealthy = c.PageCheck.MinHealthy
	}
	w.adjuster.adjust(ctx, evidence)
	if hasFailed && s.MayRestart {
		w.gate.Deadline = w.adjuster.began.Add(retry.ReconnectTimeout)
	}
	return unhealthy
}

// probe runs the instance's own health check, and then starts or continues the page probe. It skips the own check in the first step, because the instance
// has just passed it. It returns the observations from which the deadline is adjusted, and the reason why the instance doesn't pass yet, or nil.
func (w *pageWait) probe(ctx context.Context) (verdict.Evidence, error) {
	c, s := w.checker, w.target
	var unhealthy error
	if isFirstStep := w.adjuster == nil; !isFirstStep {
		unhealthy = c.ownCheck(ctx, s)
	}
	if unhealthy == nil && w.pageProbe == nil {
		unhealthy = w.startPageProbe(ctx)
	}
	if w.pageProbe != nil && !IsTerminal(unhealthy) {
		w.collectResponses(ctx)
	}
	if unhealthy != nil {
		return verdict.Evidence{IsUnhealthy: true}, unhealthy
	}

	evidence := c.gatherEvidence(ctx, s)
	return evidence, s.recordVerdict(verdict.Of(evidence))
}

// startPageProbe acquires the shared semaphore and starts the requests in the background.
func (w *pageWait) startPageProbe(ctx context.Context) error {
	const noLimit = 24 * time.Hour // the requests are cancelled when AwaitPages returns

	c, s := w.checker, w.target
	if err := c.refreshIfNoAddress(ctx, s); err != nil {
		return err
	}

	// Wait only briefly for the semaphore, so that the instance's own health check keeps running in the meantime.
	queuing, stop := context.WithTimeout(ctx, retry.MaxPageInterval)
	defer stop()
	select {
	case c.PageCheck.Semaphore <- struct{}{}:
	case <-queuing.Done():
		return errProbeQueued
	}

	// Request the pages that worked in the old version. A page that has denied access is normally not requested again, because that may count as a failed
	// login. WithRetry allows one more request, and Updated withdraws that for the pages that already work in the new instance.
	pages := s.baseline().Working().WithRetry().Updated(s.PageResults.Answers)
	w.pageProbe = page.StartProbe(ctx, c.PageCheck.Dial(s.Target()), pages, noLimit)
	return nil
}

// collectResponses records the responses that have arrived. A slow request stays open for the next step.
func (w *pageWait) collectResponses(ctx context.Context) {
	results := &w.target.PageResults
	answers, isOver := w.pageProbe.Wait(ctx, retry.MaxPageInterval)
	if !answers.HaveSameResponses(results.Answers) {
		results.lastChange = w.checker.Reader.Clock.Now()
	}
	results.Answers = answers

	if isOver {
		w.endPageProbe()
	}
}

// endPageProbe releases the shared semaphore if a probe holds it.
func (w *pageWait) endPageProbe() {
	if w.pageProbe != nil {
		w.pageProbe = nil
		<-w.checker.PageCheck.Semaphore
	}
}

// timeoutError explains why the wait has timed out.
func (w *pageWait) timeoutError() error {
	broken, _ := errors.AsType[PageError](w.gate.Last())
	switch {
	case w.adjuster.deadlineReason == verdict.Idle: // the deadline was cut short
		return fmt.Errorf("its page has worked before, but has had the same error for %s, without a sign of work", retry.Text(verdict.IdleLimit))
	case broken.IsClosed:
		return fmt.Errorf("port %d was open before, but did not open again within %s", broken.Port, w.adjuster.allowedTimeText())
	}
	return fmt.Errorf("its page has worked before, but did not work again within %s", w.adjuster.allowedTimeText())
}
