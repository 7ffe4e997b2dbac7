package rollout

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// The page check compares an App's HTTP responses ("pages") before and after an update; see pages.go. This file runs at the end of a successful
// rollout. It stores the final responses on the instances, and warns about results that were suspicious but did not fail the update.
//
// Of a replica, rep.next.BaselinePages are the responses from before the update, and rep.next.PageResults is what the health gate has received.

// recordPages stores the responses of each serving instance in its tag app.KeyPages. The tag is read by the monitoring agent, by backups, and by
// a later update that finds the instance stopped.
func (c pageCheck) recordPages(ctx context.Context) {
	for _, rep := range c.replicas {
		if rep.serving() == nil {
			continue
		}

		recording, stop := retry.Detached(ctx, retry.ReadBackTimeout)
		c.warnOfPages(recording, rep)
		c.recordPagesOf(recording, rep)
		stop()
	}
}

// recordPagesOf updates the tag of one replica, unless the tag is known to be up to date.
func (c pageCheck) recordPagesOf(ctx context.Context, rep *replica) {
	i := rep.serving()
	final := c.prober.withOpenPorts(ctx, c.asPlanned(), i, c.finalPages(ctx, rep)).Text()

	// If this rollout has taken a baseline, it may have written that baseline to the tag after i.Config was read. The tag then has one of two values,
	// and the write can be skipped only if final equals both.
	hasBaseline := rep.next.BaselinePages != nil
	if final == i.Config[app.KeyPages] && (!hasBaseline || final == rep.next.BaselinePages.Text()) {
		return
	}

	err := retry.WhileTemporary(ctx, c.Clock, func() error {
		return c.instances.Tag(ctx, i.Name, rep.want.Spec.InPlace.Description, map[string]string{app.KeyPages: final})
	})
	if err != nil {
		c.warn("Cleanup incomplete", "could not record the pages of %s for the monitor: %s. The next update does.", i.Name, err)
	}
}

// finalPages returns the responses that the health gate has received, and requests the remaining pages. After a request has timed out, it uses the
// known responses instead of sending more requests.
func (c pageCheck) finalPages(ctx context.Context, rep *replica) (all page.Pages) {
	i := rep.serving()
	known := rep.next.BaselinePages
	if known == nil {
		known = recordedPages(i)
	}

	for _, p := range c.prober.pagesToProbe(c.asPlanned(), i, known) {
		switch response := rep.next.PageResults.Answers.OnPort(p.Port); {
		case response.Port != 0: // the health gate has a response from this port
			all = append(all, response)
		case c.group.pageTimedOut:
			all = append(all, p)
		default:
			all = append(all, c.prober.probePages(ctx, i, page.Pages{p}, retry.PagesTimeout)...)
			c.group.pageTimedOut = all.OnPort(p.Port).IsPending() // IsPending: the request is still unanswered
		}
	}
	return all
}

// warnOfPages warns about pages that the health gate could not evaluate, and about changed responses that it has accepted.
func (c pageCheck) warnOfPages(ctx context.Context, rep *replica) {
	results := rep.next.PageResults
	if len(results.Unjudged) > 0 { // failures that an unavailable backend may have caused
		c.warn(health.NoPageTitle, "%s was judged without a page, because %s. Look at that page yourself.",
			rep.next.Name, strings.Join(verdict.Texts(results.Unjudged), ", and "))
	}
	if len(results.Doubts) > 0 { // differences that a working version could also show
		c.warn(page.ChangedTitle, "%s: %s. Check that the application works and has its data. If not, %s. See %s",
			rep.next.Name, strings.Join(verdict.Texts(results.Doubts), ", and "), c.undoAdvice(ctx, rep),
			app.ManualURL+"guides/restore.md#return-to-an-earlier-state")
	}
}

// undoAdvice tells the user how to undo the update. It names the restore point that the rollout has taken, if that restore point is kept.
func (c pageCheck) undoAdvice(ctx context.Context, rep *replica) string {
	points, _ := c.pointStore().List(ctx, plannedAppOf(c.run).Owner(), c.group.names) // after an error, the advice names no restore point
	exists := slices.ContainsFunc(points, func(p restore.Point) bool { return p.Name == rep.point.Name })
	if !exists || c.want.Rollout.KeepSnapshots == 0 {
		return "undo your change"
	}
	return fmt.Sprintf("undo your change and set restore_point = %q", rep.point.Name)
}
