package rollout

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Images returns the finder for images of the given architectures. They may be nil if no image has to be chosen.
func (e *Engine) Images(architectures []string) image.Finder {
	return image.Finder{
		Incus: e.Incus, Registry: e.Registry, Remotes: e.Remotes, Project: e.Project(), Architectures: architectures, Log: e.log,
		Kept: e.kept, Clock: e.Clock, TrustsImages: e.TrustsImages,
		Needed: func(ctx context.Context) (map[string]bool, error) { return e.PointStore().NeededImages(ctx) },
	}
}

// WithImages returns an engine that can use the given images without contacting a registry.
func (e *Engine) WithImages(kept []image.Kept) *Engine {
	with := *e
	with.kept = kept
	if e.Registry != nil {
		with.Registry = e.Registry.Knowing(image.KnownConfigs(kept, e.Remotes))
	}
	return &with
}

// FindImage returns the image for a temporary container, and downloads it if necessary.
func (e *Engine) FindImage(ctx context.Context, need image.Need) (image.Image, error) {
	server, err := e.Incus.GetServer(ctx)
	if err != nil {
		return image.Image{}, err
	}
	return e.Images(server.Environment.Architectures).Find(ctx, need)
}

func imageRequest(r *run) image.Need {
	return image.Need{
		App: r.want.App, Kind: r.kind, Plan: r.plan, Seen: r.seen, IsReturn: r.returnsTo() != "",
		PinnedFingerprint: expectedBuild(r).Fingerprint, PlannedDigest: expectedBuild(r).Digest, FollowsTag: r.want.FollowTag,
	}
}

// parallelDownloads keeps a line busy, and leaves a small server the memory to unpack the images.
const parallelDownloads = 4

// getImages gets the images of a group at the same time. A failure doesn't end the other downloads, because the server would finish them anyway.
func getImages(g *group, ctx context.Context) error {
	failures := make([]error, len(g.runs))

	var downloads errgroup.Group
	downloads.SetLimit(parallelDownloads)
	for n, r := range g.runs {
		if r.needsImage() {
			downloads.Go(func() error {
				failures[n] = getImage(r.logContext(ctx), r)
				return nil
			})
		}
	}
	_ = downloads.Wait()
	return cmp.Or(failures...)
}

// needsImage is also true if no instance needs the image, but its fingerprint is unknown. Otherwise the state would keep a stale one.
func (r *run) needsImage() bool {
	unknown := expectedBuild(r).Fingerprint == "" && r.want.App.Image != "" // a service that is removed has no image
	return r.want.App.Image != plan.NoImage && (r.plan.Has(plan.Create, plan.Replace) || unknown)
}

// useImage checks the image of an App, and prepares its containers and its health gate for it.
func useImage(r *run, ctx context.Context) error {
	if r.needsImage() {
		if err := checkImage(ctx, r); err != nil {
			return err
		}
	}
	r.guessFor = r.healthGate().TimeForGuess(ctx, r.want, r.seen)
	return nil
}

// getImage gets the image for new instances.
func getImage(ctx context.Context, r *run) error {
	images := r.engine.Images(r.site.Architectures)
	found, warnings, err := images.Get(ctx, imageRequest(r))
	if failed := (*image.Error)(nil); errors.As(err, &failed) {
		f := r.unchangedFailure(ErrImage, failed.Op, failed.Cause)
		f.Advice = failed.Advice
		if failed.Refused {
			f.Kind = ErrUnfitImage
		}
		return f
	}
	r.image = found
	if found.Downloaded() {
		r.instances.Download = func(ctx context.Context, instanceType string) error { return images.GetAgain(ctx, found, instanceType) }
	}
	r.addWarnings(warnings...)
	return nil
}

// checkImage runs the checks that depend on the image, and prepares the new containers.
func checkImage(ctx context.Context, r *run) (err error) {
	found := r.image
	problems := preflight.CheckInstances(ctx, changeOf(r), found)
	if n := slices.IndexFunc(problems, func(p inventory.Problem) bool { return p.WarningTitle == "" }); n >= 0 {
		return r.unchangedFailure(inventory.ErrRefused, "start the rollout", problems[n].Err)
	}
	request := container.Inputs{Site: r.site, App: r.want.App, Plan: r.plan, Image: found, ApplyID: r.id, WithoutLog: r.want.Start.IsSandboxed}
	reportsFirewall := r.want.App.IsService() || r.want.App.Config[app.KeyMonitor] != "" // a stack's isolation depends on it; see package nftables
	request.HasClients = r.want.HasClients() || reportsFirewall
	r.containers, err = container.Prepare(ctx, r.Incus, r.instances, request)
	if errors.Is(err, inventory.ErrRefused) {
		return r.unchangedFailure(ErrUnfitImage, "use its image", err)
	} else if err != nil {
		return r.unchangedFailure(nil, "prepare its containers", err)
	}
	for _, p := range r.containers.Warnings() {
		r.addWarnings(p.Warning())
	}
	return nil
}
