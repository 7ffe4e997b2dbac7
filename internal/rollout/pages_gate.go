package rollout

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A new instance is asked for its pages before its promotion, and while it settles. This file asks the other services of its stack, such as a web
// server in front of it.

func (e *Engine) newVisitor(want plan.Request, seen inventory.App) health.PageSettings {
	return health.PageSettings{
		Dial: e.PageDial, Files: e.Incus, MinHealthy: want.Rollout.MinHealthyTime, Limit: want.Rollout.HealthyDeadline, Turn: make(chan struct{}, 1),
		Down: func(ctx context.Context, since time.Time) []string { return e.downBackends(ctx, want, seen, since) },
	}
}

// downBackends names the stacks and Apps behind a proxy that have not served without a break since a time. If the page of the proxy has worked
// while one was down, it doesn't depend on that one.
func (e *Engine) downBackends(ctx context.Context, want plan.Request, seen inventory.App, since time.Time) []string {
	if want.Start.IsSandboxed {
		return []string{"all that is outside the sandbox"}
	}

	backends := seen.Project.OfApp(want.Backends()...)
	if old := seen.First(); old != nil && old.Running() {
		backends = slices.DeleteFunc(backends, func(raw incus.Instance) bool { return !raw.Running() })
	}
	now, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil { // the next check asks again
		return nil
	}
	return now.Down(backends, since)
}

// awaitKeptPages waits for the pages of the instances that stay.
func awaitKeptPages(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		if rep.Creates() || !rep.next.Pages.HaveRequirements() {
			continue
		}
		if err := r.awaitPagesOfKept(ctx, rep); err != nil {
			return &stepError{kind: ErrGate, instance: rep.next.Name, doing: "get the page of " + rep.next.Name + " with the new version", err: err}
		}
	}
	return nil
}

// awaitPagesOfKept restarts an instance once if it has kept running and its page stays broken; see checkKept.
func (r *run) awaitPagesOfKept(ctx context.Context, rep *replica) error {
	await := func(mayRestart bool) error {
		s := r.subject(rep.next.App, rep.serving())
		s.Seen = rep.serving()
		s.Pages = rep.next.Pages
		s.Visits = rep.next.Visits
		s.MayRestart = mayRestart

		err := r.checker.AwaitPages(ctx, s)
		rep.next.Visits = s.Visits
		return err
	}

	if rep.restarted == nil {
		if err := await(true); err == nil || ctx.Err() != nil {
			return err
		}
		if err := r.restartKept(ctx, rep); err != nil {
			return err
		}
	}
	return await(false)
}

// awaitRolledPages ends a rolling update. A service that has rolled early may be in front of one that has rolled later.
func awaitRolledPages(r *run, ctx context.Context) error {
	if len(r.group.runs) == 1 {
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

// maxSuspects limits how many outputs of other services an error quotes.
const maxSuspects = 2

// explainPage completes the Failure of a page. The cause may be in the output of another service.
func (r *run) explainPage(ctx context.Context, f *Failure, broken health.PageError) {
	quoted := 0
	for _, n := range r.group.newcomers() {
		if n.run == r || n.rep != n.run.replicas[0] || quoted == maxSuspects {
			continue
		}
		if output := r.instances.LastOutput(ctx, n.rep.next.Name, false); output != "" {
			f.Output = fmt.Sprintf("%s\n\nLast output of %s:\n%s", cmp.Or(f.Output, "(none)"), n.rep.next.Name, output)
			quoted++
		}
	}

	f.Advice = "Fix the cause and apply again, or undo your change. " + r.adviceOnPage(broken)
}

// adviceOnPage gives the line that turns off each rule which has failed the update.
func (r *run) adviceOnPage(broken health.PageError) string {
	withoutCheck := fmt.Sprintf("set overrides = { %q = { page = { enabled = false } } }", r.want.App.Config[app.KeyService])
	switch {
	case r.want.App.IsService():
	case broken.IsClosed:
		withoutCheck = "set health = { tcp = { port = PORT } } with a port that it has"
	default:
		withoutCheck = fmt.Sprintf("set health = { tcp = { port = %d } }, which takes the place of this check", broken.Port)
	}

	if broken.IsClosed {
		return fmt.Sprintf("If the new version doesn't need port %d, remove that port from the configuration, or %s.", broken.Port, withoutCheck)
	}
	return r.adviceOnDeadline() + " If you migrate by hand after the update, or the new version has no such page, " + withoutCheck + "."
}

// adviceOnDeadline suggests a deadline that is longer than the time which the update has had.
func (r *run) adviceOnDeadline() string {
	longer := max(verdict.WritingLimit, 2*r.want.Rollout.HealthyDeadline)
	if !r.closedAt.IsZero() && r.Clock.Now().Sub(r.closedAt) >= longer {
		longer *= 4
	}
	return fmt.Sprintf("If the software needs more time, set rollout = { healthy_deadline = %q }.", retry.Text(longer))
}
