package health

import (
	"context"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// timer moves the deadline of a gate as the verdicts say.
type timer struct {
	checker  *Checker
	instance string
	gate     *Gate
	began    time.Time
	limit    time.Duration
	timing   verdict.Timing // of the latest verdict
}

func (c *Checker) newTimer(instance string, gate *Gate, began time.Time, limit time.Duration) *timer {
	return &timer{checker: c, instance: instance, gate: gate, began: began, limit: limit}
}

// judge completes the evidence against an instance that fails with the time and the work.
func (t *timer) judge(ctx context.Context, e verdict.Evidence) {
	c := t.checker
	if c.Work != nil {
		e.Work = c.Work(ctx)
	}
	e.Wait = verdict.Wait{
		Began: t.began, Now: c.Reader.Clock.Now(), Changed: e.Wait.Changed, Limit: t.limit, MinHealthy: t.gate.MinHealthy, FollowsWork: c.Work != nil,
	}

	v := verdict.Of(e)
	if v.Timing != t.timing {
		t.log(ctx, v.Timing)
	}
	t.gate.Deadline = v.Deadline
	t.timing = v.Timing
}

func (t *timer) log(ctx context.Context, timing verdict.Timing) {
	switch timing {
	case verdict.Writing:
		t.checker.Log(ctx, fmt.Sprintf("%s gets more time while data is written or steps are logged, up to %s", t.instance, retry.Text(verdict.WritingLimit)), app.IsStep())
	case verdict.Idle:
		t.checker.Log(ctx, fmt.Sprintf("%s has been idle with the same error for %s; stop waiting", t.instance, retry.Text(verdict.IdleLimit)), app.IsStep())
	case verdict.AsSet:
	}
}

// allowed describes the time that the instance has had.
func (t *timer) allowed() string {
	if t.timing == verdict.Writing {
		return retry.Seconds(t.gate.Deadline.Sub(t.began)) + ", which includes more time for the data that was written or the steps that were logged"
	}
	return retry.Text(t.limit)
}
