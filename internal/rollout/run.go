package rollout

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/site"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// createParallel limits how many instances are created, drained or deleted at the same time. A higher limit is no faster, because a
// server creates only a few instances in parallel.
const createParallel = 8

// run holds the state of a single apply of an App.
type run struct {
	*Engine
	id       string // ID of this apply, stored on the instances and volumes that it creates
	want     plan.Request
	kind     renderer.Renderer // the App type
	plan     plan.Plan
	seen     inventory.App // the App as it was before this apply; updated if the run starts stopped instances or plans again
	site     site.Site
	image    image.Image
	lowLevel bool // the project allows low-level settings; only read if the image is a container image
	// nicsWithoutIPv6 are the network devices that connect to a bridge without IPv6; only read for container images.
	nicsWithoutIPv6 map[string]map[string]string
	forming         bool // there is no cluster yet: the new instances form it
	recovering      bool // members of the cluster were down before the run
	upgradeUndone   bool // the run has rolled back an interrupted major upgrade
	begun           bool // instances may have been created or deleted
	replicas        []*replica
	unlock          []func(deleted bool) // releases the locks of existing volumes

	instances *instance.Client
	volumes   *volume.Store
	endpoint  *traffic.Endpoint
	drainer   *traffic.Drainer
	announcer *traffic.Announcer
	checker   *health.Checker

	mu       sync.Mutex
	warnings []plan.Warning
	downtime map[string]time.Duration // by replica key
}

func (e *Engine) newRun(want plan.Request, kind renderer.Renderer, p plan.Plan, seen inventory.App, at site.Site) *run {
	r := &run{Engine: e, id: e.runID(), want: want, kind: kind, plan: p, seen: seen, site: at, instances: e.newInstances()}
	_, clustered := kind.(renderer.Clustered)
	r.forming = clustered && plan.Forming(seen)
	r.volumes = volume.NewStore(e.volumeEnv(r.id, r.warn), at, kind, want, p, seen)
	listen := ""
	if want.Endpoint != nil {
		listen = want.Endpoint.ListenAddress
	}
	r.endpoint = &traffic.Endpoint{Incus: e.Incus, Reader: e.reader(), Log: e.log, Want: want.Endpoint, Network: at.Network, Before: seen, Outdated: r.outdated}
	if want.Prior.Config != nil {
		r.endpoint.Previous = want.Prior.Config.Endpoint
	}
	r.drainer = &traffic.Drainer{Endpoint: r.endpoint, Files: e.Incus, Clock: e.Clock, Ports: r.ports(), OnlyRemote: clustered, Timeout: want.Rollout.DrainTimeout, Warn: r.warn}
	r.announcer = &traffic.Announcer{Upstreams: e.newUpstreams(), App: want.App.Name, Warn: r.warn}
	r.checker = &health.Checker{Reader: e.reader(), App: want.App.Name, Type: kind, Look: e.Look, Timeout: want.Health.Timeout, Listen: listen, ReadFile: r.instances.ReadFile}
	r.checker.Instances, r.checker.AgentWait = e.Incus, min(retry.AgentLimit, (want.Rollout.HealthyDeadline-want.Rollout.MinHealthyTime)/2)
	r.checker.Traffic = health.Traffic{EndpointPorts: r.targetPorts(), ProxyPorts: r.typePorts(), Proxied: r.announcer.Proxied}
	r.instances.StopTimeout, r.instances.Warn = want.App.Lifecycle.StopTimeout, r.warn
	return r
}

// run changes the App as planned. After an interrupted run, each stage does only what is still missing.
func (r *run) run(ctx context.Context) error {
	defer func() {
		for _, release := range r.unlock {
			release(true)
		}
	}()
	for _, stage := range []func(context.Context) error{
		r.waitForUpstreams,
		r.prepare,
		r.recoverCluster,
		r.resolveUpgrade,
		r.upgrade,
		r.removeLeftovers,
		r.update,       // updates the instances that are not replaced
		r.startStopped, // starts stopped instances before they are replaced, so that a rollback can return to them
		r.recheckSkew,
		r.forgetDeleted,
		r.replace, // adds and replaces instances; rolls back if that fails
		r.drainRemoved,
		r.retire,
		r.finishUpgrade,
		r.warnOfClosedTargets,
	} {
		if err := stage(ctx); err != nil {
			return err
		}
	}
	r.arrangeBoot(ctx, r.seen, r.warn)
	return nil
}

// replace adds and replaces instances. If that fails, it rolls back.
func (r *run) replace(ctx context.Context) error {
	// A cluster needs replaceMembers even without new instances: an earlier apply may have left an old instance that is still the leader.
	if !r.plan.Class.Rolls() && !r.plan.Has(plan.Create, plan.Replace) {
		return nil
	}
	err := r.replaceAll(ctx)
	switch {
	case err == nil:
		return nil
	case cancelled(ctx, err) && r.allPromoted():
		for _, rep := range r.replicas {
			rep.todo = slices.DeleteFunc(slices.Clone(rep.todo), func(s plan.Step) bool { return s == plan.Settle })
		}
		r.warn(finished, "the apply stopped after the last replica was promoted. The rollout is complete, but the new instances were not monitored for the full settle_time.")
		return nil
	}
	return r.rollBack(ctx, err)
}

func (r *run) replaceAll(ctx context.Context) error {
	replace := r.replaceIndependent
	switch {
	case r.plan.Class.Rolls() && r.forming:
		replace = r.form
	case r.plan.Class.Rolls():
		replace = r.replaceMembers
	}
	if err := replace(ctx); err != nil {
		return err
	}
	if err := r.switchToFirst(ctx); err != nil {
		return &stepError{doing: "switch the endpoint to an instance", err: err}
	}
	return nil
}

// replaceIndependent adds and replaces instances that don't form a cluster.
func (r *run) replaceIndependent(ctx context.Context) error {
	if err := r.addCandidates(ctx); err != nil {
		return err
	}
	parallel, steps := r.want.Rollout.Parallel(r.want.Replicas, len(r.replicas)), r.stepsBefore(plan.DeleteOld) // retire deletes the old instances
	if r.plan.Class == app.ExclusiveHolder {
		parallel, steps = 1, r.steps
	}
	if err := r.each(ctx, parallel, plan.Replace, steps); err != nil {
		return err
	}
	// Promote added replicas last. Until then they receive no traffic, so it is safe to delete them and their data after an interruption.
	if err := r.each(ctx, createParallel, plan.Create, r.steps); err != nil || !r.plan.Class.Atomic() || len(r.replicas) == 1 {
		return err
	}
	// The first replicas have run longest, and Incus restarts them if they crash. Look at them again while their old instances still exist.
	return r.each(ctx, createParallel, plan.Replace, func(ctx context.Context, rep *replica) error {
		if err := r.checker.StillRuns(ctx, &rep.next); err != nil {
			return &stepError{kind: ErrSettle, instance: rep.next.Name, doing: "keep " + rep.next.Name + " running", err: err}
		}
		return nil
	})
}

// addCandidates creates the instances of new replicas and waits until they are healthy. Only the creation is limited by createParallel,
// because health checks put little load on the server.
func (r *run) addCandidates(ctx context.Context) error {
	creating := make(chan struct{}, createParallel)
	return r.each(ctx, len(r.replicas), plan.Create, func(ctx context.Context, rep *replica) error {
		select {
		case creating <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := r.stepsBefore(plan.GetHealthy)(ctx, rep); err != nil {
			return err // don't release the semaphore: no more instances should be created
		}
		<-creating
		return r.stepsBefore(plan.Promote)(ctx, rep)
	})
}

// each calls do() for every replica with the given action, with at most `parallel` calls at a time. The first failure cancels the other calls.
func (r *run) each(ctx context.Context, parallel int, action plan.Action, do func(context.Context, *replica) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, rep := range r.replicas {
		if rep.Action != action {
			continue
		}
		group.Go(func() error {
			if err := context.Cause(ctx); err != nil {
				return err
			}
			return do(ctx, rep)
		})
	}
	return group.Wait()
}

// outdated reports whether i has the previous configuration and is being replaced.
func (r *run) outdated(i *inventory.Instance) bool {
	now := r.plan.Rendered[i.Tags.Replica]
	return now.Previous != nil && i.Tags.Spec == now.Previous.Cold &&
		slices.ContainsFunc(r.plan.Tasks, func(t plan.Task) bool { return t.Replica.Key == i.Tags.Replica && t.Generation > i.Tags.Generation })
}

func (r *run) allPromoted() bool {
	return !slices.ContainsFunc(r.replicas, func(rep *replica) bool { return rep.creates() && rep.stage < promoted })
}

// createsApp reports whether the App is new: it is not in Terraform's state, and no earlier apply has promoted any of its instances.
func (r *run) createsApp() bool {
	return r.want.Prior.New && !slices.ContainsFunc(r.seen.Keys(), func(key string) bool { return r.seen.Replicas[key].Active != nil })
}

// unchanged returns the error for an apply that fails before changing any instance. The endpoint may already have been repaired.
func (r *run) unchanged(kind error, doing string, cause error) *Failure {
	f := unchanged(kind, r.want.App.Name, doing, cause)
	if r.endpoint.Switched() {
		f.Now = []string{"The endpoint was switched to a running instance. Nothing else was changed."}
	}
	return f
}

// stopped returns the error for an apply that fails without a rollback.
func (r *run) stopped(doing, instance string, cause error) *Failure {
	return &Failure{
		Kind: cause, App: r.want.App.Name, Instance: instance, Doing: doing, Cause: cause,
		Now:    []string{"Earlier steps were not undone. The next plan shows which changes remain."},
		Advice: fixAndApply,
	}
}

// Titles of warnings.
const (
	finished = "Completed although cancelled"
	dataKept = "Changed data kept"
)

func (r *run) warn(title, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if w := (plan.Warning{Title: title, Text: fmt.Sprintf(format, args...)}); !slices.Contains(r.warnings, w) {
		r.warnings = append(r.warnings, w)
	}
}

func (r *run) noteDowntime(rep *replica, downtime time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.downtime == nil {
		r.downtime = map[string]time.Duration{}
	}
	r.downtime[rep.Replica.Key] = downtime
}
