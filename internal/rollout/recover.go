package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// membersDown describes each cluster member that is stopped or gone. It returns nil unless the App type is a renderer.Recoverer.
func (r *run) membersDown() (down []string) {
	if _, ok := r.kind.(renderer.Recoverer); !ok || r.forming {
		return nil
	}
	for _, t := range r.plan.Tasks {
		switch _, known := r.want.Prior.Generations[t.Replica.Key]; {
		case t.Action == plan.Create && known:
			down = append(down, fmt.Sprintf("the instance of replica %q was deleted", t.Replica.Key))
		case t.Action != plan.Skip && t.Current != nil && !t.Current.Running:
			down = append(down, t.Current.Name+" is stopped")
		}
	}
	return down
}

// forgetDeleted removes replicas from the App's cluster if their instances were deleted outside Terraform and they are no longer configured.
// The plan has no task for such a replica, but its member would still count toward the quorum.
func (r *run) forgetDeleted(ctx context.Context) error {
	if !r.plan.Class.Rolls() || r.forming || len(r.seen.Hidden) > 0 {
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(r.want.Prior.Generations)) {
		if slices.ContainsFunc(r.plan.Tasks, func(t plan.Task) bool { return t.Replica.Key == key }) {
			continue
		}
		deleted := &inventory.Instance{Name: app.InstanceName(r.want.App.Name, false, key, r.want.Prior.Generations[key])}
		if err := r.leave(ctx, key, deleted); err != nil {
			return r.stopped("remove replica "+key, "", fmt.Errorf("%w: %w", inventory.ErrRefused, err))
		}
	}
	return nil
}

// recoveryNotices tells the user how the run will recover a cluster with stopped or missing members.
func (r *run) recoveryNotices(ctx context.Context) []inventory.Problem {
	const title = "Cluster members are down"
	if _, ok := r.kind.(renderer.Recoverer); ok && r.forming && len(r.want.Prior.Generations) > 0 {
		return []inventory.Problem{{Notice: title, Err: errors.New("all members were deleted. The apply creates a new cluster. " +
			"The cluster starts empty unless the App's volumes or an upstream still have the data")}}
	}
	down := r.membersDown()
	if len(down) == 0 {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, retry.RecoveryLimit)
	defer stop()
	recovery := r.kind.(renderer.Recoverer).Recovery(ctx, r.clusterOf(r.seen, "", ""))
	return []inventory.Problem{{Notice: title, Err: fmt.Errorf("%s.\n\n%s", strings.Join(down, ", "), recovery)}}
}

// recoverCluster starts all stopped cluster members if the App type is a renderer.Recoverer. Even members that will be deleted are
// started, because they may have the latest data. Failures are only warnings, because the update may fix them. Later steps check the
// cluster before they change it.
func (r *run) recoverCluster(ctx context.Context) error {
	recoverer, ok := r.kind.(renderer.Recoverer)
	if !ok || r.forming {
		return nil
	}
	r.recovering = len(r.membersDown()) > 0
	const title = "Cluster recovery incomplete"
	for _, rep := range r.replicas {
		for _, i := range append([]*inventory.Instance{rep.Current}, rep.Discard...) {
			if i == nil || i.Running || i.Frozen || rep.Action == plan.Skip {
				continue
			}
			r.log(ctx, "start "+i.Name, nil)
			if i == rep.Current && len(r.want.App.Upstreams) > 0 {
				r.announcer.TryRefresh(ctx, i) // the instance may read the addresses of its upstreams only when it starts
			}
			err := r.instances.Start(ctx, i.Name)
			if err == nil {
				// Leave Running false if update or startStopped will visit the instance, so that they still wait for it to become healthy.
				i.Running = i != rep.Current || rep.Action != plan.Start && !rep.StartsFirst()
				err = r.waitForAddress(ctx, &health.Subject{Name: i.Name, Started: true}, r.Clock.Now().Add(r.want.Rollout.HealthyDeadline))
			}
			if err != nil && i == rep.Current { // no warning for a leftover candidate, which may be only partly created
				r.warn(title, "could not start %s: %s.", i.Name, err)
			}
		}
	}
	if len(r.seen.Hidden) > 0 || r.plan.Has(plan.Skip) {
		return nil // skip Recover, which could mistake a member on an offline node for a deleted one
	}
	c, err := r.cluster(ctx, "", "")
	if err == nil {
		err = recoverer.Recover(ctx, c)
	}
	if err != nil {
		r.warn(title, "%s.", err)
	}
	return nil
}
