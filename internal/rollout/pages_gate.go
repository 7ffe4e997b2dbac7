package rollout

import (
	"cmp"
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// The page check compares HTTP responses ("pages") before and after an update; see pages.go. A new instance is checked before its promotion and
// during its settle time. This file also checks the other services of its stack, such as a web server in front of it, whose pages the new version
// may have broken. It also explains a failed page check to the user.
//
// Of a replica, rep.next is the instance that serves after the update. Its BaselinePages are the responses from before the update, and its
// PageResults the results of the page check so far.

// awaitKeptPages waits until the App's instances that are not replaced pass their page checks.
func awaitKeptPages(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		if rep.Creates() || !rep.next.BaselinePages.HaveRequirements() {
			continue
		}
		if err := pageCheckOf(r).awaitPagesOrRestart(ctx, rep); err != nil {
			return &stepError{kind: ErrGate, instance: rep.next.Name, doing: "get the page of " + rep.next.Name + " with the new version", err: err}
		}
	}
	return nil
}

// awaitPagesOrRestart waits for the pages of an instance that is not replaced. If the pages stay broken and the rollout has not restarted the
// instance yet, it restarts the instance once, because its program may not reconnect to a service that was stopped.
func (c pageCheck) awaitPagesOrRestart(ctx context.Context, rep *replica) error {
	await := func(mayRestart bool) error {
		target := c.newCheckTarget(rep.next.App, rep.serving())
		target.Seen = rep.serving()
		target.BaselinePages = rep.next.BaselinePages
		target.PageResults = rep.next.PageResults
		target.MayRestart = mayRestart

		err := c.checker.AwaitPages(ctx, target)
		rep.next.PageResults = target.PageResults
		return err
	}

	if rep.restarted == nil {
		if err := await(true); err == nil || ctx.Err() != nil {
			return err
		}
		if err := c.restartKept(ctx, rep); err != nil {
			return err
		}
	}
	return await(false)
}

// awaitRolledPages checks all pages once more at the end of a rolling update of several Apps. A service that was updated early may depend on a
// service that was updated later.
func awaitRolledPages(r *run, ctx context.Context) error {
	if isSingleApp := len(r.group.runs) == 1; isSingleApp {
		return nil
	}

	for _, rep := range r.replicas {
		if !rep.Creates() {
			continue
		}
		if err := r.checker.AwaitPages(ctx, &rep.next); err != nil {
			return rep.failed(plan.Settle, err)
		}
	}
	if err := awaitKeptPages(r, ctx); err != nil {
		return err
	}
	return r.checkStillRunning(ctx)
}

// maxQuotedOutputs is the maximum number of other services whose output an error quotes.
const maxQuotedOutputs = 2

// explainPage adds advice to the Failure of a page check. It also adds the output of other updated services, which may show the cause.
func (c pageCheck) explainPage(ctx context.Context, f *Failure, broken health.PageError) {
	const fromCloudInit = false
	quoted := 0
	for _, n := range c.group.newInstances() {
		isFirstOfOtherService := n.run != c.run && n.rep == n.run.replicas[0]
		if !isFirstOfOtherService || quoted == maxQuotedOutputs {
			continue
		}
		if output := c.instances.LastOutput(ctx, n.rep.next.Name, fromCloudInit); output != "" {
			f.Output = fmt.Sprintf("%s\n\nLast output of %s:\n%s", cmp.Or(f.Output, "(none)"), n.rep.next.Name, output)
			quoted++
		}
	}

	f.Advice = "Fix the cause and apply again, or undo your change. " + c.adviceOnPage(broken)
}

// adviceOnPage returns advice for a failed page check, including the setting that turns the check off.
func (c pageCheck) adviceOnPage(broken health.PageError) string {
	withoutCheck := fmt.Sprintf("set overrides = { %q = { page = { enabled = false } } }", c.want.App.Config[app.KeyService])
	switch {
	case c.want.App.IsService(): // the text above applies
	case broken.IsClosed: // the new version doesn't listen on the port
		withoutCheck = "set health = { tcp = { port = PORT } } with a port that it has"
	default:
		withoutCheck = fmt.Sprintf("set health = { tcp = { port = %d } }, which takes the place of this check", broken.Port)
	}

	if broken.IsClosed {
		return fmt.Sprintf("If the new version doesn't need port %d, remove that port from the configuration, or %s.", broken.Port, withoutCheck)
	}
	return c.adviceOnDeadline() + " If you migrate by hand after the update, or the new version has no such page, " + withoutCheck + "."
}

// adviceOnDeadline suggests a healthy_deadline that is longer than the time which the failed update was given.
func (r *run) adviceOnDeadline() string {
	// The health gate extends its default deadline up to WritingLimit while the instances are busy, so suggest at least that.
	longer := max(verdict.WritingLimit, 2*r.want.Rollout.HealthyDeadline)
	// closedAt is when the App's ports were closed. If the update has already had that much time since, suggest much more.
	if !r.closedAt.IsZero() && r.Clock.Now().Sub(r.closedAt) >= longer {
		longer *= 4
	}
	return fmt.Sprintf("If the software needs more time, set rollout = { healthy_deadline = %q }.", retry.Text(longer))
}
