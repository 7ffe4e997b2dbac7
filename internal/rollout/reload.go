package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
)

// reloads reports whether the instance gets changed files and has to reload them.
func (rep *replica) reloads() bool {
	return rep.InPlace && (len(rep.want.Spec.InPlace.Files) > 0 || rep.hasUpstreams(rep.want))
}

// hasUpstreams reports whether the instance uses upstreams, or used them before this run.
func (rep *replica) hasUpstreams(want plan.Rendered) bool {
	return want.Spec.InPlace.Binding != "" || rep.Current != nil && rep.Current.Config[app.KeyBinding] != ""
}

// mustUndoReload reports whether a cancelled run may have reloaded replicas and must roll their configuration back.
func (r *run) mustUndoReload(rep *replica) bool {
	return r.want.Prior.Config != nil && r.seen.Upgraded() == nil && rep.Action == plan.Update && (rep.reloads() || slices.ContainsFunc(r.replicas, func(rep *replica) bool { return rep.reloaded }))
}

// reload has the App type validate an instance's changed files, install them and reload the software.
func (r *run) reload(ctx context.Context, rep *replica, a renderer.App, want plan.Rendered) error {
	r.log(ctx, "reload "+rep.next.Name, nil)
	if rep.hasUpstreams(want) {
		return r.configureUpstreams(ctx, rep, a, want, nil)
	}
	reloader, ok := r.kind.(renderer.Reloader)
	if !ok {
		return fmt.Errorf("the App type %s can't reload its files. This is a bug in the provider, please report it", r.want.App.Type)
	}
	return reloader.Reload(ctx, r.instances, a, rep.next.Name, want.Spec)
}

// configureUpstreams writes the current upstream addresses to an instance's configuration files. A non-nil keep overrides the addresses.
func (r *run) configureUpstreams(ctx context.Context, rep *replica, a renderer.App, want plan.Rendered, keep inventory.Upstreams) error {
	_, err := r.announcer.Upstreams.Configure(ctx, a.Name, rep.next.Name, &traffic.Wanted{App: a, Binding: want.Spec.InPlace.Binding, Keep: keep})
	return err
}

// unhealthyReload means that an instance accepted its new configuration, but then failed its health checks.
type unhealthyReload struct{ error }

func (u unhealthyReload) Unwrap() error { return u.error }

// verifyReload waits until a reloaded instance is healthy, then monitors it for the settle time. A valid configuration can still be wrong.
func (r *run) verifyReload(ctx context.Context, rep *replica) error {
	if r.seen.Upgraded() != nil {
		return nil // finishUpgrade checks health later: the check may need standbys, which don't exist yet
	}
	s := &health.Subject{Name: rep.next.Name, App: r.want.AppOf(rep.Replica.Key), Started: true}
	gate := health.Gate{Deadline: r.Clock.Now().Add(retry.ReloadLimit)}
	err := health.Wait(ctx, r.Clock, &gate, health.Every(retry.CheckPause), func(ctx context.Context) error { return r.checker.Check(ctx, s) })
	switch {
	case err == nil:
		return r.checker.Stays(ctx, s, r.want.Rollout.SettleTime, r.want.Health.Interval)
	case context.Cause(ctx) != nil:
		return health.WithLast(explainCancel(err), gate.Last())
	}
	return fmt.Errorf("it is not healthy with its new configuration; last error: %w", gate.Last())
}

// undoReload restores the previous configuration of every reloaded replica, the failed one first.
func (r *run) undoReload(ctx context.Context, failed *replica, cause error) error {
	failure := &Failure{Kind: cause, App: r.want.App.Name, Instance: failed.next.Name, Doing: "reload " + failed.next.Name, Cause: cause}
	if r.want.Prior.Config == nil {
		failure.Now = []string{"The previous configuration is unknown. " + failed.next.Name + " and the replicas that were updated before it keep the new configuration."}
		failure.Advice = "Fix the configuration and apply again."
		return failure
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	previous, err := plan.Render(r.kind, *r.want.Prior.Config)
	if err == nil {
		err = r.reloadPrevious(ctx, failed, previous)
	}
	if err != nil && r.lostLock(ctx) != nil {
		return r.lost(failure, cause)
	}
	if err != nil {
		failure.Kind = ErrRollbackFailed
		failure.Now = []string{fmt.Sprintf("Could not restore the previous configuration: %s.", err)}
		failure.Advice = "Fix the cause and apply again. The next plan shows which changes remain."
		return failure
	}
	failure.Kind = errors.Join(ErrRolledBack, cause)
	failure.Now = []string{"All replicas have their previous configuration. The next plan shows the same change again."}
	failure.Advice = fixAndApply
	return failure
}

func (r *run) reloadPrevious(ctx context.Context, failed *replica, previous map[string]plan.Rendered) error {
	var errs []error
	others := slices.DeleteFunc(slices.Clone(r.replicas), func(rep *replica) bool { return rep == failed || !rep.reloaded })
	for _, rep := range slices.Concat([]*replica{failed}, others) {
		was, known := previous[rep.Replica.Key]
		if !known {
			continue
		}
		err := r.reloadOnePrevious(ctx, rep, was)
		if err == nil && rep.reloaded {
			err = r.configure(ctx, rep, was)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", rep.next.Name, err))
		}
		rep.reloaded = false
	}
	return errors.Join(errs...)
}

// reloadOnePrevious rolls one instance back to its previous configuration. It also restores the previous upstream addresses, unless the update
// changed Binding (the settings for rendering the files). In that case, the instance gets the current addresses.
func (r *run) reloadOnePrevious(ctx context.Context, rep *replica, was plan.Rendered) error {
	a := r.want.Prior.Config.AppOf(rep.Replica.Key)
	a.Secrets = r.want.AppOf(rep.Replica.Key).Secrets // state has no secrets, but a reload may need a password
	had, err := inventory.UpstreamsOf(rep.Current.Config)
	binding := was.Spec.InPlace.Binding
	if err != nil || binding == "" || binding != rep.want.Spec.InPlace.Binding || binding != rep.Current.Config[app.KeyBinding] {
		return r.reload(ctx, rep, a, was)
	}
	return r.configureUpstreams(ctx, rep, a, was, had)
}
