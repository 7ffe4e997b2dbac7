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

// recordPages notes what the instances answer at the end of a rollout, for the monitor, for backups, and for an update that finds them stopped.
func (r *run) recordPages(ctx context.Context) {
	for _, rep := range r.replicas {
		if rep.serving() == nil {
			continue
		}

		recording, stop := retry.Detached(ctx, retry.ReadBackTimeout)
		r.warnOfPages(recording, rep)
		r.recordPagesOf(recording, rep)
		stop()
	}
}

func (r *run) recordPagesOf(ctx context.Context, rep *replica) {
	i := rep.serving()
	now := r.withOpenPorts(ctx, r.planned(), i, r.finalPages(ctx, rep)).Text()
	isSurveyed := rep.next.Pages != nil // i lacks the record of that survey
	if now == i.Config[app.KeyPages] && (!isSurveyed || now == rep.next.Pages.Text()) {
		return
	}

	err := retry.WhileTemporary(ctx, r.Clock, func() error {
		return r.instances.Tag(ctx, i.Name, rep.want.Spec.InPlace.Description, map[string]string{app.KeyPages: now})
	})
	if err != nil {
		r.warn("Cleanup incomplete", "could not record the pages of %s for the monitor: %s. The next update does.", i.Name, err)
	}
}

// finalPages returns the answers that the gate has got, and asks for the others.
func (r *run) finalPages(ctx context.Context, rep *replica) (all page.Pages) {
	i := rep.serving()
	known := rep.next.Pages
	if known == nil {
		known = recordedPages(i)
	}

	for _, p := range r.pagesOf(r.planned(), i, known) {
		switch answer := rep.next.Visits.Answers.On(p.Port); {
		case answer.Port != 0:
			all = append(all, answer)
		case r.group.hasOpenRequest:
			all = append(all, p)
		default:
			all = append(all, r.survey(ctx, i, page.Pages{p}, retry.PagesTimeout)...)
			r.group.hasOpenRequest = all.On(p.Port).IsOpen()
		}
	}
	return all
}

// warnOfPages says what the gate has seen, and has let pass.
func (r *run) warnOfPages(ctx context.Context, rep *replica) {
	found := rep.next.Visits
	if len(found.Unjudged) > 0 {
		r.warn(health.NoPageTitle, "%s was judged without a page, because %s. Look at that page yourself.",
			rep.next.Name, strings.Join(verdict.Texts(found.Unjudged), ", and "))
	}
	if len(found.Doubts) > 0 {
		r.warn(page.ChangedTitle, "%s: %s. Check that the application works and has its data. If not, %s. See %s",
			rep.next.Name, strings.Join(verdict.Texts(found.Doubts), ", and "), r.wayBack(ctx, rep),
			app.Manual+"guides/failed-updates.md#the-update-passed-but-the-application-is-broken")
	}
}

// wayBack names the restore point that the rollout has taken, if that stays.
func (r *run) wayBack(ctx context.Context, rep *replica) string {
	points, _ := r.points().List(ctx, restoreChange(r).Owner(), r.group.names) // without them, the advice lacks a name
	exists := slices.ContainsFunc(points, func(p restore.Point) bool { return p.Name == rep.point.Name })
	if !exists || r.want.Rollout.KeepSnapshots == 0 {
		return "undo your change"
	}
	return fmt.Sprintf("undo your change and set restore_point = %q", rep.point.Name)
}
