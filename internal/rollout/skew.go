package rollout

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

const skewNotChecked = "Version skew not checked"

// readClusterUpstreams adds the current upstream addresses to r.want.App if the App's class is app.ScaleOut. Such Apps, for example
// Kubernetes workers, need the addresses to join their upstream's cluster.
func (r *run) readClusterUpstreams(ctx context.Context) error {
	if r.plan.Class != app.ScaleOut {
		return nil
	}
	now, err := r.announcer.Upstreams.Current(ctx, r.want.App)
	r.want.App = r.want.App.WithReplicas(now)
	return err
}

// skewProblems returns a problem if the App's Kubernetes cluster doesn't support the version of the new instances. If that cluster can't be
// reached, a plan only warns, because the same apply may create or repair the cluster.
func (r *run) skewProblems(ctx context.Context) []inventory.Problem {
	checker, ok := r.kind.(renderer.SkewChecker)
	if !ok || !r.plan.Has(plan.Create, plan.Replace) {
		return nil
	}
	verdict, err := checker.CheckSkew(ctx, r.clusterOf(r.seen, r.plan.Tasks[0].Replica.Key, ""), r.want.Others.Versions)
	switch {
	case err != nil && r.want.Others.Versions != nil:
		return []inventory.Problem{{Notice: skewNotChecked, Err: fmt.Errorf("could not check the Kubernetes version skew: %w. The apply tries again before it creates an instance", err)}}
	case err != nil && len(r.membersDown()) > 0:
		return nil // recheckSkew tries again after the stopped instances have started
	case err != nil:
		return []inventory.Problem{{Err: fmt.Errorf("could not check the Kubernetes version skew: %w", err)}}
	case !verdict.Allowed:
		return []inventory.Problem{{Err: errors.New(verdict.Refusal())}}
	case verdict.Caution != "":
		return []inventory.Problem{{Notice: skewNotChecked, Err: errors.New(verdict.Caution)}}
	}
	return nil
}

// recheckSkew checks the version skew again after stopped members have started. The cluster may have been unreachable during the
// preflight.
func (r *run) recheckSkew(ctx context.Context) error {
	checker, ok := r.kind.(renderer.SkewChecker)
	if !ok || !r.recovering || !r.plan.Has(plan.Create, plan.Replace) {
		return nil
	}
	const doing = "check the Kubernetes version skew"
	c, err := r.cluster(ctx, r.plan.Tasks[0].Replica.Key, "")
	if err != nil {
		return r.stopped(doing, "", err)
	}
	switch verdict, err := checker.CheckSkew(ctx, c, nil); {
	case err != nil:
		return r.stopped(doing, "", err)
	case !verdict.Allowed:
		return r.stopped("create new instances", "", fmt.Errorf("%w: %s", inventory.ErrRefused, verdict.Refusal()))
	}
	return nil
}
