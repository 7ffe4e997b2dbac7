package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// Work is a change, completed with what the server and the registries say. A plan takes only warnings and errors from it.
type Work struct {
	*Change
	Deployment deploy.Stack
	Unread     []error        // images whose configuration is unknown
	LostData   bool           // see recovery.Intent
	Held       []plan.Warning // about the builds that stay although their tags have moved

	engine  *rollout.Engine // only to read
	files   *incus.Client
	now     Services
	volumes map[string]volume.Stored
	moved   map[string]*movedFile // by the name of the volume
	majors  map[string]bool       // the services whose database gets another major version
	moves   []move
	past    rollout.Past
	kept    map[string]string // the digest that an image keeps, by its name
	returns map[string]string // see readTarget

	unchecked []string // the services that get a new instance without a health check
}

// Inspect returns the work for a change. files reads files of instances and volumes. The error is inventory.ErrRefused or inventory.ErrExists if
// the change must not be applied.
func (c *Change) Inspect(ctx context.Context, e *rollout.Engine, files *incus.Client) (*Work, error) {
	w := &Work{Change: c, engine: e.Assuming(recordsOf(c.abandons)), files: files}
	if c.Outage != nil {
		return w, refuse("%s", c.Outage)
	}
	if c.Refusal != nil {
		return w, c.Refusal
	}
	return w, w.read(ctx)
}

// Reader returns an engine that sees the server as the apply will; see rollout.Engine.Assuming.
func (w *Work) Reader() *rollout.Engine { return w.engine }

// UseRestored reads the server again, after a backup has given the stack its volumes. Their tags change the requests, and so do the builds of the
// backup, which pin sets.
func (w *Work) UseRestored(ctx context.Context, pin func(*plan.Request)) error {
	for _, s := range w.Services {
		pin(&s.Want)
	}
	if err := w.read(ctx); err != nil || len(w.Unread) == 0 {
		return err
	}
	return fmt.Errorf("%w: %w", rollout.ErrImage, errors.Join(w.Unread...))
}

// read sets w.Deployment.
func (w *Work) read(ctx context.Context) (err error) {
	server, err := w.engine.Incus.GetServer(ctx)
	if err != nil {
		return err
	}
	w.now, err = Observe(ctx, w.engine, w.Input.Name, nil)
	if err != nil {
		return err
	}
	pools := []string{w.StoragePool}
	for _, s := range w.now {
		pools = append(pools, s.Seen.MountedPools()...)
	}
	for _, s := range w.Storage {
		pools = append(pools, s.Pool)
	}
	if err := w.readPast(ctx, pools); err != nil {
		return err
	}
	if err := w.inherit(ctx); err != nil { // first, so that the plan of -replace fails before anything is destroyed
		return err
	}
	unfinished := func(s *Service) bool { return s.Seen.Unfinished() }
	if w.prior == nil && !w.now.Empty() && !slices.ContainsFunc(w.now.Sorted(), unfinished) {
		return fmt.Errorf("%w: a stack of this name already exists. To manage it, run `terraform import homelabops_stack.<name> %s`. "+
			"Otherwise choose another name", inventory.ErrExists, w.Input.Name)
	}
	if err := w.readTarget(ctx); err != nil {
		return err
	}
	w.volumes, err = deploy.Volumes(ctx, w.engine, w.Input.Name, pools)
	if err != nil {
		return err
	}
	nodes, err := fleet.Read(ctx, w.engine.Incus)
	if err != nil {
		return err
	}
	if err := w.readFacts(ctx, server.Environment.Architectures); err != nil {
		return err
	}
	if w.cluster != nil {
		if err := cmp.Or(w.checkNodes(nodes), w.checkAbandons(), w.checkLostData()); err != nil {
			return err
		}
	}
	w.majors = map[string]bool{}
	w.Deployment = deploy.Stack{Network: w.Network, Former: w.now.Layout(), Pools: pools, Tags: map[string]map[string]string{}}
	w.keys.addKept(w.volumes)
	w.findMovedFiles(ctx)
	for n, s := range w.Services {
		if !s.Removed() {
			if err := w.add(ctx, n, s); err != nil {
				return fmt.Errorf("service %q: %w", s.Name, err)
			}
		}
	}
	if err := w.addRemoved(ctx); err != nil {
		return err
	}
	if w.cluster != nil {
		if err := w.planRelocation(ctx); err != nil {
			return err
		}
	}
	w.moves = w.findMoves()
	if err := cmp.Or(w.checkEnv(), w.planStorage(), w.checkOfflineNodes(ctx, nodes)); err != nil {
		return err
	}
	return w.checkVolumes(ctx)
}

// checkEnv refuses to go on without the variables of .env. Git often ignores that file, so another clone lacks it.
func (w *Work) checkEnv() error {
	env := w.Project.Env
	for _, s := range w.now.Sorted() {
		if !env.Missing || s.record == nil || !w.Stops() {
			continue
		}
		if lost := slices.DeleteFunc(slices.Clone(s.record.Env), func(name string) bool { return !slices.Contains(env.Unset, name) }); len(lost) > 0 {
			return fmt.Errorf("%w: %s is missing here, but the running stack has %s from it. Copy the file here, also to apply a saved plan. "+
				"To go on without these variables, create an empty one", inventory.ErrRefused, env.File, inventory.Joined(lost))
		}
	}
	return nil
}
