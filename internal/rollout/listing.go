package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A homelabops_docker_socket emulates the Docker API for reverse proxies such as Traefik, which build their routes from container labels. Its agent
// reads a service's labels from a tag on each instance, called the listing. This file updates the listing. It also closes a service's routes during
// an update if the old labels must not apply to the new version: a flag in the listing then makes the proxies drop those routes.
//
// Of a replica, rep.Current is the instance from before the update, and rep.Candidate a new instance that an interrupted apply has left. Either may
// be nil. The action plan.Skip means that the replica's node is offline.

// lister writes the listing of an App's instances.
type lister struct{ *run }

func listerOf(r *run) lister { return lister{r} }

const (
	// closeRoutesTimeout is how long to wait for the agents to confirm closed routes. It leaves time for the same apply to replace an agent.
	closeRoutesTimeout = 2 * time.Minute
	// proxyReloadDelay is how long a proxy needs to act on an event. Traefik reloads its routes at most every 2 seconds.
	proxyReloadDelay = 3 * time.Second
)

// closeRoutes marks the listing of each service with plan.Request.ClosesRoutes as closed, and waits until the proxies have dropped its routes.
func closeRoutes(g *group, ctx context.Context) error {
	var closed []string
	for _, r := range g.runs {
		if !r.want.ClosesRoutes {
			continue
		}

		r.log(r.logContext(ctx), "close its routes in Docker's socket", nil)
		for _, rep := range r.replicas {
			if rep.Action == plan.Skip {
				continue
			}
			closed = append(closed, r.appName+"/"+rep.Replica.Key)
			if err := errors.Join(listerOf(r).setClosed(ctx, rep.Current, true), listerOf(r).setClosed(ctx, rep.Candidate, true)); err != nil {
				return failedTo("close the routes of "+r.appName, err)
			}
		}
	}
	if len(closed) == 0 {
		return nil
	}

	for end := g.Clock.Now().Add(closeRoutesTimeout); ; {
		err := g.confirmRoutesClosed(ctx, closed)
		if err == nil {
			return failedTo("close the routes", g.Clock.Sleep(ctx, proxyReloadDelay))
		}
		if !g.Clock.Now().Before(end) || g.Clock.Sleep(ctx, retry.BusyDelay) != nil {
			return failedTo("close the routes", fmt.Errorf("%w. Apply the homelabops_docker_socket first", err))
		}
	}
}

// setClosed sets or clears the closed flag in an instance's listing. It does nothing if i is nil.
func (l lister) setClosed(ctx context.Context, i *inventory.Instance, closed bool) error {
	if i == nil {
		return nil
	}
	return l.writeListing(ctx, i.Name, i.Description, listing.WithClosed(i.Config[listing.Key], closed))
}

func (l lister) writeListing(ctx context.Context, name, description, text string) error {
	return retry.WhileTemporary(ctx, l.Clock, func() error {
		return l.instances.Tag(ctx, name, description, map[string]string{listing.Key: text})
	})
}

// confirmRoutesClosed returns an error unless every Docker socket agent in the project reports the given replicas as closed. A stopped agent is an
// error too, because a proxy keeps its last routes while the agent is down.
func (g *group) confirmRoutesClosed(ctx context.Context, replicas []string) error {
	project, err := inventory.ReadProject(ctx, g.Incus, inventory.NoStates)
	if err != nil {
		return err
	}

	command := slices.Concat([]string{listing.Program, listing.CheckClosed}, replicas)
	for _, agent := range project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyDockerSocket] != "" }) {
		result, err := g.instances.Exec(ctx, agent.Name, incus.ExecPost{Command: command})
		if err == nil && result.ExitCode != 0 {
			err = errors.New(strings.TrimSpace(string(result.Stderr)))
		}
		if err != nil {
			return fmt.Errorf("the agent %s has not confirmed it: %w", agent.Name, err)
		}
	}
	return nil
}

// reopenRoutes undoes closeRoutes after a rollback. If the rollback is incomplete, the routes stay closed, because the old labels must not route
// requests to a remaining instance of the new version.
func reopenRoutes(ctx context.Context, all []*rollback) {
	isIncomplete := slices.ContainsFunc(all, func(b *rollback) bool {
		return slices.ContainsFunc(b.undos, func(u *undo) bool { return u.err != nil })
	})

	for _, b := range all {
		if !b.want.ClosesRoutes {
			continue
		}

		isOpen := !isIncomplete
		for _, rep := range b.replicas {
			if isOpen && rep.Action != plan.Skip {
				isOpen = listerOf(b.run).setClosed(ctx, rep.Current, false) == nil
			}
		}
		if !isOpen {
			// b.left tells the user what the rollback could not undo.
			b.left = append(b.left, "Its routes in Docker's socket stay closed until the next apply.")
		}
	}
}

// commitListing writes the new listing to the App's instances, which also reopens closed routes. Before the first route reopens, all Apps of the
// group get their new labels with their routes still closed, so that a proxy never sees reopened routes beside the old labels of another App.
func (l lister) commitListing(ctx context.Context) error {
	if g := l.group; l.want.ClosesRoutes && !g.hasNewLabels {
		for _, other := range g.runs {
			if err := listerOf(other).storeListing(ctx, listing.WithClosed(other.want.Listing, other.want.ClosesRoutes)); err != nil {
				return err
			}
		}
		g.hasNewLabels = true
	}
	return l.storeListing(ctx, l.want.Listing)
}

// storeListing writes text as the listing of each instance that remains after the rollout. It does nothing if text is empty.
func (l lister) storeListing(ctx context.Context, text string) error {
	for _, rep := range l.replicas {
		i := rep.Current
		if rep.Creates() {
			i = rep.next.Seen // the new instance
		}
		if i == nil || text == "" || rep.Action == plan.Remove || rep.Action == plan.Skip {
			continue
		}
		// Skip the write if the instance already has this listing. That is unknown if the routes were closed, because i.Config was read before that.
		if !l.want.ClosesRoutes && i.Config[listing.Key] == text {
			continue
		}

		if err := l.writeListing(ctx, rep.Instance, rep.want.Spec.InPlace.Description, text); err != nil {
			return err
		}
	}
	return nil
}
