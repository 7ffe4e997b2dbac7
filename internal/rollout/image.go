package rollout

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
)

func (e *Engine) images(architectures []string) image.Finder {
	return image.Finder{
		Incus: e.Incus, Registry: e.Registry, Remotes: e.Remotes, Project: e.reader().Project(), Architectures: architectures, Log: e.log,
		Needed: func(ctx context.Context) (map[string]bool, error) { return e.Points().NeededImages(ctx) },
	}
}

func imageRequest(r *run) image.Request {
	return image.Request{
		App: r.want.App, Kind: r.kind, Plan: r.plan, Seen: r.seen,
		Fingerprint: r.want.Expected.Fingerprint, Digest: r.want.Expected.Digest, Follows: r.want.FollowTag,
	}
}

// getImage gets the image for new instances, and runs the checks that depend on it.
func getImage(ctx context.Context, r *run) error {
	images := r.images(r.site.Architectures)
	found, warnings, err := images.Get(ctx, imageRequest(r))
	if failed := (*image.Error)(nil); errors.As(err, &failed) {
		f := r.unchanged(ErrImage, failed.Doing, failed.Cause)
		if f.Advice = failed.Advice; failed.Refused {
			f.Kind = ErrUnfitImage
		}
		return f
	}
	r.image = found
	if found.Downloaded() {
		r.instances.Download = func(ctx context.Context, instanceType string) error { return images.GetAgain(ctx, found, instanceType) }
	}
	for _, w := range warnings {
		r.add(w)
	}
	problems := preflight.CheckInstances(ctx, changeOf(r), found)
	if n := slices.IndexFunc(problems, func(p inventory.Problem) bool { return p.Notice == "" }); n >= 0 {
		return r.unchanged(inventory.ErrRefused, "start the rollout", problems[n].Err)
	}
	r.containers, err = container.Prepare(ctx, r.Incus, r.instances, container.Request{Site: r.site, App: r.want.App, Plan: r.plan, Image: found, Run: r.id})
	if errors.Is(err, inventory.ErrRefused) {
		return r.unchanged(ErrUnfitImage, "use its image", err)
	} else if err != nil {
		return r.unchanged(nil, "prepare its containers", err)
	}
	for _, p := range r.containers.Warnings() {
		r.warn(p.Notice, "%s.", p.Err)
	}
	return nil
}
