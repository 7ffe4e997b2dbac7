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

// This file writes what Docker's socket tells about a service. Package listing says why an update may close its routes.

const (
	// closingLimit lets the same apply replace the agent of a socket meanwhile.
	closingLimit = 2 * time.Minute
	// proxyPause is how long a proxy needs to act on an event. Traefik reloads its routes at most every 2 seconds.
	proxyPause = 3 * time.Second
)

// closeRoutes closes the services with ClosesRoutes, and waits until the proxies know that.
func closeRoutes(first *run, ctx context.Context) error {
	var closed []string
	for _, r := range first.group.runs {
		if !r.want.ClosesRoutes {
			continue
		}

		r.log(r.prefix(ctx), "close its routes in Docker's socket", nil)
		for _, rep := range r.replicas {
			if rep.Action == plan.Skip {
				continue
			}
			closed = append(closed, r.name+"/"+rep.Replica.Key)
			if err := errors.Join(r.setClosed(ctx, rep.Current, true), r.setClosed(ctx, rep.Candidate, true)); err != nil {
				return failedTo("close the routes of "+r.name, err)
			}
		}
	}
	if len(closed) == 0 {
		return nil
	}

	for end := first.Clock.Now().Add(closingLimit); ; {
		err := first.askSockets(ctx, closed)
		if err == nil {
			return failedTo("close the routes", first.Clock.Sleep(ctx, proxyPause))
		}
		if !first.Clock.Now().Before(end) || first.Clock.Sleep(ctx, retry.BusyDelay) != nil {
			return failedTo("close the routes", fmt.Errorf("%w. Apply the homelabops_docker_socket first", err))
		}
	}
}

func (r *run) setClosed(ctx context.Context, i *inventory.Instance, closed bool) error {
	if i == nil {
		return nil
	}
	return r.writeListing(ctx, i.Name, i.Description, listing.WithClosed(i.Config[listing.Key], closed))
}

func (r *run) writeListing(ctx context.Context, name, description, text string) error {
	return retry.WhileTemporary(ctx, r.Clock, func() error {
		return r.instances.Tag(ctx, name, description, map[string]string{listing.Key: text})
	})
}

// askSockets fails unless each agent of the project's sockets lists some replicas as closed. A proxy keeps its last routes while its agent
// is down, so a stopped agent is an error.
func (r *run) askSockets(ctx context.Context, replicas []string) error {
	project, err := inventory.ReadProject(ctx, r.Incus, inventory.NoStates)
	if err != nil {
		return err
	}

	command := slices.Concat([]string{listing.Program, listing.CheckClosed}, replicas)
	for _, agent := range project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyDockerSocket] != "" }) {
		result, err := r.instances.Exec(ctx, agent.Name, incus.ExecPost{Command: command})
		if err == nil && result.ExitCode != 0 {
			err = errors.New(strings.TrimSpace(string(result.Stderr)))
		}
		if err != nil {
			return fmt.Errorf("the agent %s has not confirmed it: %w", agent.Name, err)
		}
	}
	return nil
}

// reopenRoutes undoes closeRoutes. The old labels must not route to a new version, so the routes stay closed if the rollback has left one.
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
				isOpen = b.setClosed(ctx, rep.Current, false) == nil
			}
		}
		if !isOpen {
			b.left = append(b.left, "Its routes in Docker's socket stay closed until the next apply.")
		}
	}
}

// noteListing gives each instance that stays its listing. That also opens closed routes, so all Apps of the group first get their new labels.
func (r *run) noteListing(ctx context.Context) error {
	if g := r.group; r.want.ClosesRoutes && !g.hasNewLabels {
		for _, one := range g.runs {
			if err := one.storeListing(ctx, listing.WithClosed(one.want.Listing, one.want.ClosesRoutes)); err != nil {
				return err
			}
		}
		g.hasNewLabels = true
	}
	return r.storeListing(ctx, r.want.Listing)
}

func (r *run) storeListing(ctx context.Context, text string) error {
	for _, rep := range r.replicas {
		i := rep.Current
		if rep.Creates() {
			i = rep.next.Seen
		}
		if i == nil || text == "" || rep.Action == plan.Remove || rep.Action == plan.Skip {
			continue
		}
		if !r.want.ClosesRoutes && i.Config[listing.Key] == text {
			continue
		}

		if err := r.writeListing(ctx, rep.Instance, rep.want.Spec.InPlace.Description, text); err != nil {
			return err
		}
	}
	return nil
}
