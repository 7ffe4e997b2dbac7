package rollout

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/members"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/schedule"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// run is the part of a rollout that changes one App.
type run struct {
	*scope
	id      string // ID of this apply, stored on the instances and volumes that it creates
	began   time.Time
	group   *group
	want    plan.Request
	kind    renderer.Renderer // the App type
	plan    plan.Plan
	seen    inventory.App // the App when the plan was made, and the old instances that the run has started since
	site    site.Site
	members *members.Cluster // nil unless the instances form a cluster
	checker *health.Checker
	turn    *schedule.App

	keepsRunning bool // its instances run while the others of a joint rollout are down
	staysOpen    bool // so do its published ports

	// Set by prepare.
	spots      map[string]plan.Placement // of each replica, with its address
	image      image.Image
	containers *container.Setup // nil unless the run creates instances of a container image
	replicas   []*replica
	guessFor   time.Duration        // see gate.Gate.TimeForGuess
	unlock     []func(deleted bool) // releases the locks of existing volumes
	begun      bool                 // instances may have been created or deleted
	leftovers  []*undo              // of interrupted applies
	broken     []error              // about the members that were started, but don't replicate
	closed     bool                 // its ports may be closed
	closedAt   time.Time            // when they were closed; zero if they never were
	undoPoint  string               // see app.KeyPendingReturn
}

// newRun reads what a plan needs to know about the server. names may be nil; see Hooks.Names.
func newRun(ctx context.Context, e *Engine, a Planned, kind renderer.Renderer, names traffic.Names) (*run, error) {
	want, p := a.Want, a.Plan
	seen := a.Seen
	at, err := site.Read(ctx, e.Incus, want, p, seen)
	if err != nil {
		return nil, err
	}
	if p.Class == app.ScaleOut { // the instances join the cluster of their upstream
		now, err := e.newUpstreams().Current(ctx, want.App)
		if err != nil {
			return nil, err
		}
		want.App = want.App.WithReplicas(now)
	}
	r := &run{scope: e.newScope(want.App.Name), id: e.runID(), want: want, kind: kind, plan: p, seen: seen, site: at}
	r.turn = r.newScheduleEntry(want)
	r.began = e.Clock.Now()
	r.spots = want.Spots
	r.keepsRunning = want.KeepsRunning && !want.MustStop(p)
	r.staysOpen = want.StaysOpen && !want.MustStop(p)
	r.instances.StopTimeout = want.App.Lifecycle.StopTimeout
	env := e.volumeEnv(r.id, r.warn)
	env.Note = r.addWarnings
	r.volumes = volume.NewStore(env, at, kind, want, p)
	route := traffic.Route{
		Before: seen, App: want.App, Type: kind, Endpoint: want.Endpoint, Network: at.Network, DrainTimeout: want.Rollout.DrainTimeout, Outdated: p.Outdated,
		NetworkDetails: at.NetworkDetails, Ports: r.newPublisher(seen, want.App.Ports, p.Instances()),
	}
	if want.StartsFirst() {
		route.Names = names
	}
	if want.Prior.Config != nil {
		route.Previous = want.Prior.Config.Endpoint
	}
	r.router = traffic.NewRouter(e.Incus, e.newUpstreams(), route, r.warn)
	r.checker = &health.Checker{
		Reader: e.reader(), App: r.appName, Type: kind, Prober: e.Look, Timeout: want.Health.Timeout, Traffic: r.router.Ports(),
		Interval: want.Health.Interval, Timing: want.Watch.Timing, Log: e.log, PageCheck: e.Pages().newPageProbeSettings(want, seen),
		Instances: e.Incus, ReadFile: r.instances.ReadFile, AgentWait: min(retry.AgentTimeout, (want.Rollout.HealthyDeadline-want.Rollout.MinHealthyTime)/2),
	}
	if want.Endpoint != nil {
		r.checker.Listen = want.Endpoint.ListenAddress
	}
	r.members = r.newMembers()
	return r, nil
}

func (r *run) newMembers() *members.Cluster {
	kind, ok := r.kind.(members.Type)
	if !ok {
		return nil
	}
	return &members.Cluster{
		Type: kind, Want: r.want, Plan: r.plan, Seen: r.seen,
		Reader: r.reader(), Instances: r.instances, Volumes: r.volumes, Router: r.router, Checker: r.checker, Prober: r.engine.Look,
		Clock: r.Clock, Log: r.log, Warn: r.warn, LastKnown: r.lastKnown,
	}
}

// finish releases what the run holds, and completes its result with the App as it is now.
func (r *run) finish(ctx context.Context, result *Result, outcome error) {
	for _, release := range r.unlock {
		release(true)
	}
	defer r.router.Close()
	result.Served = r.want.Prior.New && !r.createsApp()
	result.Begun = r.begun
	result.Fingerprint = r.image.Fingerprint
	result.Version = r.image.Version
	result.Downtime = r.downtime
	if len(r.replicas) > 0 {
		result.PageResults = r.replicas[0].next.PageResults
	}
	admissionOf(r).revokeUnusedAccess(ctx, outcome)
	after, lost := r.readBack(ctx)
	r.deleteImages(ctx, result.App, after)
	switch {
	case lost == nil:
		plan.FindDrift(after, r.plan.Rendered)
		result.App = after
		r.deleteUnusedLogs(ctx, after)
	case r.begun: // save all instances that may exist; the next refresh removes missing instances from state
		result.App = r.expectedApp()
		r.warn("State may be out of date", "could not read the instances after the run: %s. The next refresh corrects the state.", lost)
	}
	rolledBack := errors.Is(outcome, ErrRolledBack)
	result.Warnings = slices.DeleteFunc(r.warnings, func(w app.Warning) bool { return rolledBack && w.UnlessRolledBack })
}

// deleteImages deletes the images that the run has left unused. It asks the App first, because the search among all others is slow.
func (r *run) deleteImages(ctx context.Context, before, after inventory.App) {
	unused := image.DownloadedFor(before)
	if r.image.Downloaded() && !r.createsApp() { // the next try of a creation needs it again
		unused[r.image.Fingerprint] = true // if the rollout failed, no instance uses this image
	}
	for fingerprint := range image.DownloadedFor(after) {
		delete(unused, fingerprint)
	}
	if len(unused) == 0 {
		return
	}

	ofPoints, _ := r.pointStore().ImagesOf(ctx, after) // the search finds the rest
	maps.DeleteFunc(unused, func(fingerprint string, _ bool) bool { return ofPoints[fingerprint] })
	r.engine.Images(nil).DeleteUnused(ctx, unused)
}

// createsApp reports whether the App is new: it is not in Terraform's state, and no earlier apply has promoted any of its instances.
func (r *run) createsApp() bool {
	return r.want.Prior.New && !slices.ContainsFunc(r.seen.Keys(), func(key string) bool { return r.seen.Replicas[key].Active != nil })
}

// deleteUnusedLogs deletes the log volumes of the replicas that the run has removed or has failed to create. after is the App after the run.
func (r *run) deleteUnusedLogs(ctx context.Context, after inventory.App) {
	var all []logs.Volume
	for _, i := range r.seen.Instances() { // the instances from before the run
		all = append(all, logs.In(i.Devices))
	}
	for _, rep := range r.replicas {
		all = append(all, rep.log) // the log volume of the new instance
	}

	err := uninterrupted(ctx, func(ctx context.Context) error {
		return retry.WhileTemporary(ctx, r.Clock, func() error { return logs.DeleteUnused(ctx, r.Incus, all, after) })
	})
	if err != nil {
		r.log(ctx, "could not delete an unused log; a destroy does", map[string]any{"error": err.Error()})
	}
}
