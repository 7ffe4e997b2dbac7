package rollout

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Engine changes the Apps of one project on one server. It can change several Apps concurrently. Leases, RunID and Log are optional.
type Engine struct {
	Incus Incus
	Types traffic.Types
	Look  renderer.Prober
	Clock retry.Clock
	Locks *Locks
	// PageDial returns the way to the pages of an instance. If it is nil, no page is asked.
	PageDial func(renderer.Target) page.Dial
	// Leases locks Apps against other processes during a run. If it is nil, only the in-process Locks apply.
	Leases *lease.Leases
	States inventory.States
	// Remotes are the image servers that an App's image may name.
	Remotes map[string]plan.ImageRemote
	// TrustsImages allows container images on a server on which they could become root.
	TrustsImages bool
	// Registry reads the configuration of container images. If it is nil, no registry is read.
	Registry *registry.Client
	// TokenExpiry is the time at which the server stops accepting the client's token; zero for never.
	TokenExpiry time.Time
	// RunID returns a unique ID for a run. The default is a random ID.
	RunID func() string
	Log   func(ctx context.Context, message string, fields map[string]any)

	kept      []image.Kept                // see WithImages
	held      map[string]*heldLock        // by name
	checkLock func(context.Context) error // returns an error if a lock is lost; nil without a lock
}

// Result is the outcome of a run. It is valid even if the run failed.
type Result struct {
	Plan        plan.Plan
	App         inventory.App
	Begun       bool   // instances may have been created or deleted by this run
	Served      bool   // Terraform is creating the App, but replicas from an earlier apply were already serving
	Fingerprint string // fingerprint of the image for new instances; empty if no image was needed
	Version     string // software version in the image; empty if unknown
	Warnings    app.Warnings
	// PageResults is what the page check has seen of the first replica.
	PageResults health.PageResults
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

// Observe reads an App. prior is the last known state of the App; see inventory.Reader.Read.
func (e *Engine) Observe(ctx context.Context, name string, prior inventory.App) (inventory.App, error) {
	a, err := e.readUnfrozen(ctx, name, prior)
	if err != nil {
		return a, err
	}
	return a, e.newUpstreams().FindStale(ctx, a)
}

// ObserveIn returns the instances of an App from a project that was just read. They lack their addresses.
func (e *Engine) ObserveIn(ctx context.Context, project inventory.Project, name string) (inventory.App, error) {
	reader := e.reader()
	reader.States, reader.Known = inventory.NoStates, project
	return reader.List(ctx, name)
}

// Project returns the name of the engine's project.
func (e *Engine) Project() string { return e.reader().Project() }

func (e *Engine) reader() inventory.Reader {
	return inventory.Reader{Incus: e.Incus, Clock: e.Clock, States: e.States}
}

// Instances returns the client for single instances.
func (e *Engine) Instances() *instance.Client {
	return &instance.Client{Incus: e.Incus, Clock: e.Clock, Log: e.log}
}

func (e *Engine) newUpstreams() *traffic.Upstreams {
	return &traffic.Upstreams{
		Incus: e.Incus, Reader: e.reader(), Clock: e.Clock, Log: e.log, Types: e.Types, Look: e.Look, Machine: e.Instances(), Process: &e.Locks.upstreams,
		Locks: e.Leases,
	}
}

// newVolumes returns the volume store of an App whose configuration is not needed.
func (e *Engine) newVolumes(a inventory.App, warn func(title, format string, args ...any)) *volume.Store {
	return volume.StoreOf(e.volumeEnv(e.runID(), warn), e.Project(), a)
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

// Volumes returns the volumes of the project. pools are searched if the client can't list all pools.
func (e *Engine) Volumes(pools []string) *volume.Store {
	return e.VolumesOf(inventory.App{Pools: pools})
}

// VolumesOf returns the volumes of an App, for use outside a rollout.
func (e *Engine) VolumesOf(a inventory.App) *volume.Store {
	return e.newVolumes(a, func(string, string, ...any) {})
}
