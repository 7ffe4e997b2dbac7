package rollout

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/site"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// Engine changes the Apps of one project on one server. It can change several Apps concurrently. Leases, RunID and Log are optional.
type Engine struct {
	Incus Incus
	Types traffic.Types
	Look  renderer.Look
	Clock retry.Clock
	Locks *Locks
	// Leases locks Apps against other processes during a run. If it is nil, only the in-process Locks apply.
	Leases *lease.Leases
	States inventory.States
	// Remotes are the image servers that an App's image may name.
	Remotes map[string]plan.ImageRemote
	// Registry reads the configuration of container images. If it is nil, no registry is read.
	Registry *registry.Client
	// TokenExpiry is the time at which the server stops accepting the client's token; zero for never.
	TokenExpiry time.Time
	// RunID returns a unique ID for a run. The default is a random ID.
	RunID func() string
	Log   func(ctx context.Context, message string, fields map[string]any)

	term      int64                       // sequence number of the App's lock (lease.Lease.Term); 0 without a lock
	checkLock func(context.Context) error // returns an error if the lock is lost; nil without a lock
}

// Result is the outcome of a run. It is valid even if the run failed.
type Result struct {
	Plan        plan.Plan
	App         inventory.App
	Begun       bool   // instances may have been created or deleted by this run
	Served      bool   // Terraform is creating the App, but replicas from an earlier apply were already serving
	Fingerprint string // fingerprint of the image for new instances; empty if no image was needed
	Version     string // software version in the image; empty if unknown
	Warnings    []plan.Warning
	// Downtime maps each replica key to the time from stopping the old instance until the new one serves or, after a rollback, until
	// the old one is healthy again.
	Downtime map[string]time.Duration
}

// Remains reports whether to save the App to state after a failed create. Terraform taints a saved App, and the next apply destroys it.
// To prevent that, Remains returns false if the App was already serving, or if another run now holds its lock.
func (r Result) Remains(err error) bool {
	switch {
	case errors.Is(err, lease.ErrLost), r.Served:
		return false
	case errors.Is(err, ErrRollbackFailed):
		return true
	case !r.Begun, errors.Is(err, ErrRolledBack):
		return false
	}
	return !r.App.Empty()
}

// Apply changes an App to its desired state. Errors are of type *Failure.
func (e *Engine) Apply(ctx context.Context, want plan.Request) (Result, error) {
	locked, ctx, release, err := e.lock(ctx, want.App.Name)
	if err != nil {
		return Result{}, adviseRetry(ctx, err)
	}
	defer release(false)
	began := e.Clock.Now()
	result, err := locked.apply(ctx, want)
	e.logEnd(ctx, "apply", began, err)
	return result, adviseRetry(ctx, err)
}

func (e *Engine) apply(ctx context.Context, want plan.Request) (Result, error) {
	name := want.App.Name
	kind, err := e.Types.Get(want.App.Type)
	if err != nil {
		return Result{}, unchanged(inventory.ErrRefused, name, "find the App type", err)
	}
	want.Prior.App.Type = want.App.Type
	seen, err := e.Observe(ctx, name, want.Prior.App)
	if err != nil {
		return Result{}, unchanged(nil, name, "read its instances", err)
	}
	result := Result{App: seen}
	if err := seen.CheckTags(e.reader().Project()); err != nil {
		return result, unchanged(inventory.ErrInvalidTag, name, "start the rollout", err)
	}
	if len(seen.Others) > 0 {
		return result, unchanged(inventory.ErrExists, name, "start the rollout", fmt.Errorf("%s belongs to another resource that is also named %q. Rename or delete that resource, or choose another name", inventory.Joined(seen.Others), name))
	}
	if want.Prior.New && !seen.Unfinished() {
		return result, exists(name, want.FixedName, seen)
	}
	if result.Plan, err = plan.Of(kind, want, seen); err != nil {
		return Result{}, unchanged(inventory.ErrRefused, name, "generate the configuration of its instances", err)
	}
	if want.Prior.New && result.Plan.ReplacesActive() {
		return result, exists(name, want.FixedName, seen)
	}
	if err := checkStale(want, result.Plan); err != nil {
		return result, err
	}
	at, err := site.Read(ctx, e.Incus, want, result.Plan, seen)
	if err != nil {
		return result, unchanged(nil, name, "check the server", err)
	}
	r := e.newRun(want, kind, result.Plan, seen, at)
	defer r.announcer.Close()
	if err := r.preflight(ctx); err != nil {
		return result, err
	}
	r.logStart(ctx)
	if err := e.migrate(ctx, seen, r.volumes); err != nil {
		return result, r.stopped("convert what an earlier provider has stored", "", err)
	}
	err = noteUpstreamData(ctx, r, runBeforeExpiry(ctx, r))
	result.Served = want.Prior.New && !r.createsApp()
	result.Begun, result.Fingerprint, result.Version, result.Downtime = r.begun, r.image.Fingerprint, r.image.Version, r.downtime
	unused := image.DownloadedFor(seen)
	if r.image.Downloaded() {
		unused[r.image.Fingerprint] = true // if the rollout failed, no instance uses this image
	}
	e.images(nil).DeleteUnused(ctx, unused)
	after, lost := r.readBack(ctx)
	if lost != nil {
		// Save all instances that may exist. The next refresh removes missing instances from state.
		after = r.expectedApp()
		r.warn("State may be out of date", "could not read the instances after the run: %s. The next refresh corrects the state.", lost)
	} else {
		plan.FindDrift(after, result.Plan.Rendered)
	}
	result.App, result.Warnings = after, r.warnings
	return result, err
}

// Observe reads an App. prior is the last known state of the App; see inventory.Reader.Read.
func (e *Engine) Observe(ctx context.Context, name string, prior inventory.App) (inventory.App, error) {
	a, err := e.reader().Read(ctx, name, prior)
	if err != nil {
		return a, err
	}
	return a, e.newUpstreams().FindStale(ctx, a)
}

// checkStale returns ErrStale if the instances in p differ from those that Terraform's plan showed.
func checkStale(want plan.Request, p plan.Plan) error {
	if want.Expected.Instances == nil {
		return nil
	}
	stale := func(instance string, cause error) *Failure {
		f := unchanged(ErrStale, want.App.Name, "start the rollout", cause)
		f.Instance, f.Advice = instance, "The App changed after this plan was created. Run `terraform plan` again."
		return f
	}
	for _, t := range p.Tasks {
		key := t.Replica.Key
		if t.Action == plan.Remove && t.Current != nil && want.Prior.App.Replicas[key] == nil {
			return stale(t.Current.Name, fmt.Errorf("replica %q (%s) would be removed, but the plan doesn't show that", key, t.Current.Name))
		}
		planned := want.Expected.Instances[key]
		if generation, known := want.Expected.Generations[key]; known && planned == t.Instance && (t.Action == plan.Replace || t.Action == plan.Create) && generation != t.Generation {
			return stale(t.Instance, fmt.Errorf("the plan keeps instance %s, but the instance would be replaced if the apply continued (%s)", t.Instance, strings.Join(t.Reasons, "; ")))
		}
		if planned == "" || t.Action == plan.Remove || planned == t.Instance {
			continue
		}
		if t.Action == plan.Skip {
			f := stale(t.Instance, fmt.Errorf("for replica %q, the plan shows instance %q, but %s", key, planned, t.Reasons[0]))
			f.Advice = "Run `terraform plan` again to skip this replica, or bring its node back and apply again."
			return f
		}
		return stale(t.Instance, fmt.Errorf("for replica %q, the plan shows instance %q, but the apply would use %q", key, planned, t.Instance))
	}
	return nil
}

// Orphans returns the names of leftover volumes: no instance uses them, and they should have been deleted with the App.
func (e *Engine) Orphans(ctx context.Context, a inventory.App) ([]string, error) {
	return e.newVolumes(a, func(string, string, ...any) {}).Orphans(ctx)
}

func (e *Engine) reader() inventory.Reader {
	return inventory.Reader{Incus: e.Incus, Clock: e.Clock, States: e.States}
}

func (e *Engine) newInstances() *instance.Client {
	return &instance.Client{Incus: e.Incus, Clock: e.Clock, Log: e.log}
}

func (e *Engine) newUpstreams() *traffic.Upstreams {
	return &traffic.Upstreams{
		Incus: e.Incus, Reader: e.reader(), Clock: e.Clock, Log: e.log, Types: e.Types, Look: e.Look, Machine: e.newInstances(), Process: &e.Locks.upstreams,
	}
}

// newVolumes returns the volume store of an App whose configuration is not needed.
func (e *Engine) newVolumes(a inventory.App, warn func(title, format string, args ...any)) *volume.Store {
	return volume.StoreOf(e.volumeEnv(e.runID(), warn), e.reader().Project(), a)
}

func (e *Engine) volumeEnv(run string, warn func(title, format string, args ...any)) volume.Env {
	return volume.Env{Incus: e.Incus, Clock: e.Clock, Log: e.log, Warn: warn, Run: run}
}

func (e *Engine) runID() string {
	if e.RunID != nil {
		return e.RunID()
	}
	return rand.Text()
}
