package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// Work is what a change needs on the server as it is now. A plan takes only warnings and errors from it.
type Work struct {
	blueprint // that of the change, with what the images and the kept volumes add

	Deployment deploy.Stack
	Move       *move.Move // nil on a standalone server
	Warnings   Warnings
	Held       []plan.Warning // about the builds that stay although their tags have moved
	Unread     []error        // images whose configuration is unknown
	LostData   bool           // see recovery.Intent

	change Change
	engine *rollout.Engine // only to read
	files  *incus.Client

	// What it has read.
	now     Services
	volumes map[string]volume.Stored
	past    rollout.Past
	outside *rollout.OutsideHistory  // nil unless it has data outside its volumes
	facts   map[string]compose.Image // by service
	returns map[string]string        // see readTarget

	// What it has found.
	kept       map[string]string     // the digest that an image keeps, by its name
	written    map[string]string     // the key that a volume has in the files, by its name
	movedFiles map[string]*movedFile // by the name of the volume
	majors     map[string]bool       // the services whose database gets another major version
	upgrades   []upgrade
	remounts   []remount
}

// Inspect returns the work for a change. files reads files of instances and volumes. The error is inventory.ErrRefused or inventory.ErrExists if
// the change must not be applied.
func (c Change) Inspect(ctx context.Context, e *rollout.Engine, files *incus.Client) (*Work, error) {
	w := &Work{
		blueprint: c.blueprint, change: c, engine: e.Assuming(recordsOf(c.abandons)), files: files,
		written: map[string]string{}, majors: map[string]bool{},
	}
	if c.Outage != nil {
		return w, refuse("%s", c.Outage)
	}
	if c.Refusal != nil {
		return w, c.Refusal
	}

	nodes, err := w.read(ctx)
	if err != nil {
		return w, err
	}
	if err := w.addRequests(ctx); err != nil {
		return w, err
	}
	return w, w.checkRequests(ctx, nodes)
}

// Reader returns an engine that sees the server as the apply will; see rollout.Engine.Assuming.
func (w *Work) Reader() *rollout.Engine { return w.engine }

// Strategy returns that of the change.
func (w *Work) Strategy() Strategy { return w.change.Strategy }

// OnRestoredData returns the work after a backup has given the stack its volumes. Their tags change the requests, and so do the builds of the
// backup, which withBuild gives to a request.
func (w *Work) OnRestoredData(ctx context.Context, e *rollout.Engine, withBuild func(plan.Request) plan.Request) (*Work, error) {
	restored := w.change
	restored.isRestored = true
	restored.Services = each(restored.Services, func(s ServiceChange) ServiceChange {
		s.Want = withBuild(s.Want)
		return s
	})

	next, err := restored.Inspect(ctx, e, w.files)
	if err == nil && len(next.Unread) > 0 {
		err = fmt.Errorf("%w: %w", rollout.ErrImage, errors.Join(next.Unread...))
	}
	return next, err
}

// read asks the server and the registries. It refuses as soon as it knows a reason.
func (w *Work) read(ctx context.Context) (nodes fleet.Fleet, err error) {
	server, err := w.engine.Incus.GetServer(ctx)
	if err != nil {
		return nodes, err
	}
	w.now, err = Observe(ctx, w.engine, w.Input.Name, nil)
	if err != nil {
		return nodes, err
	}
	w.Deployment = deploy.Stack{Network: w.Network, Former: w.now.Layout(), Pools: w.pools(), Tags: map[string]map[string]string{}}

	if w.change.prior == nil {
		w.engine, err = w.engine.WithKeptImages(ctx, w.now.Workload(w.Input.Name))
		if err != nil {
			return nodes, err
		}
	}
	if err := w.readPast(ctx, w.Deployment.Pools); err != nil {
		return nodes, err
	}
	if err := w.inherit(ctx); err != nil { // before checkName, so that the plan of -replace fails before anything is destroyed
		return nodes, err
	}
	if err := w.checkName(); err != nil {
		return nodes, err
	}

	if err := w.readTarget(ctx); err != nil {
		return nodes, err
	}
	w.volumes, err = deploy.Volumes(ctx, w.engine, w.Input.Name, w.Deployment.Pools)
	if err != nil {
		return nodes, err
	}
	if err := w.keepAdoptions(ctx); err != nil {
		return nodes, err
	}
	nodes, err = fleet.Read(ctx, w.engine.Incus)
	if err != nil {
		return nodes, err
	}
	if err := w.readFacts(ctx, server.Environment.Architectures); err != nil {
		return nodes, err
	}

	if w.cluster == nil {
		return nodes, nil
	}
	return nodes, cmp.Or(w.checkNodes(nodes), w.checkAbandons(), w.checkLostData())
}

// pools returns those that the stack uses, or is to use.
func (w *Work) pools() []string {
	pools := []string{w.StoragePool}
	for _, s := range w.now {
		pools = append(pools, s.Seen.MountedPools()...)
	}
	for _, s := range w.Storage {
		pools = append(pools, s.Pool)
	}
	return pools
}

// checkName refuses to create a stack that exists. An interrupted creation goes on.
func (w *Work) checkName() error {
	if w.change.prior != nil || !w.now.WasCreated() {
		return nil
	}
	return fmt.Errorf("%w: a stack of this name already exists. To manage it, run `terraform import homelabops_stack.<name> %s`. "+
		"Otherwise choose another name, or remove create_before_destroy", inventory.ErrExists, w.Input.Name)
}

// addRequests gives the deployment its services.
func (w *Work) addRequests(ctx context.Context) error {
	w.keys = w.keys.withKept(w.volumes)
	w.findMovedFiles(ctx)
	w.stopForUnloggedTables(ctx)
	w.findNeighbours()

	for n, s := range w.change.Services {
		if s.Removed() {
			continue
		}
		if s.IsStopped() {
			w.Deployment.Stopped = append(w.Deployment.Stopped, s.Want.App.Name)
		}

		add := w.add
		if s.StaysStopped() {
			add = w.addStopped
		}
		if err := add(ctx, n, s); err != nil {
			return fmt.Errorf("service %q: %w", s.Name, err)
		}
	}
	return w.addRemoved(ctx)
}

// checkRequests plans what the requests need of nodes and volumes, and refuses those that would leave data behind.
func (w *Work) checkRequests(ctx context.Context, nodes fleet.Fleet) error {
	if w.cluster != nil {
		if err := w.planNodes(ctx); err != nil {
			return err
		}
	}

	w.remounts = w.findRemounts()
	if err := cmp.Or(w.checkEnv(), w.checkAdoptions(ctx), w.planStorage(), w.checkImportNodes(), w.checkOfflineNodes(ctx, nodes)); err != nil {
		return err
	}
	return w.checkVolumes(ctx)
}

// checkEnv refuses to go on without the variables of .env. Git often ignores that file, so another clone lacks it.
func (w *Work) checkEnv() error {
	env := w.Project.Env
	if !env.Missing || !w.change.GetsInstances() {
		return nil
	}

	for _, s := range w.now.Sorted() {
		if s.record == nil {
			continue
		}
		lost := slices.DeleteFunc(slices.Clone(s.record.Env), func(name string) bool { return !slices.Contains(env.Unset, name) })
		if len(lost) > 0 {
			return fmt.Errorf("%w: %s is missing here, but the running stack has %s from it. Copy the file here, also to apply a saved plan. "+
				"To go on without these variables, create an empty one", inventory.ErrRefused, env.File, inventory.Joined(lost))
		}
	}
	return nil
}
