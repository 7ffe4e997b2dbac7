package health

import (
	"context"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// deadlineAdjuster moves the deadline of a health gate while an instance is failing its checks. Package verdict decides on the deadline: it is extended
// while the instances write data or log progress, as in a migration, and cut short if they are idle with an unchanging error.
type deadlineAdjuster struct {
	checker        *Checker
	instance       string
	gate           *Gate
	began          time.Time      // start of the period that limit measures
	limit          time.Duration  // the configured time until the deadline
	deadlineReason verdict.Timing // the reason for the current deadline
}

func (c *Checker) newDeadlineAdjuster(instance string, gate *Gate, began time.Time, limit time.Duration) *deadlineAdjuster {
	return &deadlineAdjuster{checker: c, instance: instance, gate: gate, began: began, limit: limit}
}

// adjust sets the gate's deadline after a failed check. e describes the failure; adjust adds the elapsed time and the activity of the instances.
func (t *deadlineAdjuster) adjust(ctx context.Context, e verdict.Evidence) {
	c := t.checker
	if c.MeasureWork != nil {
		e.Work = c.MeasureWork(ctx)
	}
	e.Wait = verdict.Wait{
		Began: t.began, Now: c.Reader.Clock.Now(), LastChange: e.Wait.LastChange, Limit: t.limit, MinHealthy: t.gate.MinHealthy,
		IsAdaptive: c.MeasureWork != nil,
	}

	v := verdict.Of(e)
	if v.Timing != t.deadlineReason {
		t.log(ctx, v.Timing)
	}
	t.gate.Deadline = v.Deadline
	t.deadlineReason = v.Timing
}

func (t *deadlineAdjuster) log(ctx context.Context, timing verdict.Timing) {
	switch timing {
	case verdict.Writing:
		t.checker.Log(ctx, fmt.Sprintf("%s gets more time while data is written or steps are logged, up to %s", t.instance, retry.Text(verdict.WritingLimit)),
			app.StepLogFields())
	case verdict.Idle:
		t.checker.Log(ctx, fmt.Sprintf("%s has been idle with the same error for %s; stop waiting", t.instance, retry.Text(verdict.IdleLimit)),
			app.StepLogFields())
	case verdict.AsSet:
	}
}

// allowedTimeText describes, for an error message, how much time the instance was given.
func (t *deadlineAdjuster) allowedTimeText() string {
	if t.deadlineReason == verdict.Writing {
		return retry.Seconds(t.gate.Deadline.Sub(t.began)) + ", which includes more time for the data that was written or the steps that were logged"
	}
	return retry.Text(t.limit)
}
