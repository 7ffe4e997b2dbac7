package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// A destroy keeps the images that its data or its successor needs, and the next creation releases them; see image.Kept.

func (w Workload) holder() string { return strings.ToLower(w.noun()) + "-" + w.Name }

// RunningImages returns the downloaded images of a workload's instances, if the server still has them.
func (e *Engine) RunningImages(ctx context.Context, w Workload) (all []image.Kept, err error) {
	for _, i := range w.serving() {
		name := w.ImageOf(i)
		isListed := slices.ContainsFunc(all, func(k image.Kept) bool { return k.Fingerprint == i.Tags.Image && k.Image == name })
		if isListed || i.Config[app.KeyDownloaded] == "" {
			continue
		}

		found, err := e.Incus.GetImage(ctx, i.Tags.Image)
		if errors.Is(err, incus.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		all = append(all, e.images([]string{found.Architecture}).KeptOf(ctx, i, name))
	}
	return all, nil
}

// WithKeptImages returns an engine that needs no registry for the images that a workload runs, or that were kept for it.
func (e *Engine) WithKeptImages(ctx context.Context, w Workload) (*Engine, error) {
	running, err := e.RunningImages(ctx, w)
	if err != nil {
		return e, err
	}
	kept, err := e.images(nil).KeptFor(ctx, w.holder())
	if err != nil {
		return e, fmt.Errorf("could not list the aliases of images: %w", err)
	}

	with := *e
	with.kept = slices.Concat(running, kept)
	if e.Registry != nil {
		with.Registry = e.Registry.Knowing(image.Known(with.kept, e.Remotes))
	}
	return &with, nil
}

// FetchImages downloads the images of a workload that is yet to be created.
func (e *Engine) FetchImages(ctx context.Context, wanted []image.Wanted) (all []image.Kept, err error) {
	server, err := e.Incus.GetServer(ctx)
	if err != nil {
		return nil, err
	}

	for _, one := range wanted {
		found, err := e.images(server.Environment.Architectures).Fetch(ctx, one)
		if err != nil {
			return nil, err
		}
		if found.Fingerprint != "" && !slices.Contains(all, found) {
			all = append(all, found)
		}
	}
	return all, nil
}

// KeepImages keeps images on the server until a workload is created.
func (e *Engine) KeepImages(ctx context.Context, w Workload, all []image.Kept) error {
	for _, k := range all {
		err := retry.WhileTemporary(ctx, e.Clock, func() error { return e.images(nil).Keep(ctx, w.holder(), k) })
		if err != nil && !errors.Is(err, incus.ErrForbidden) { // such a client can't delete the image either
			return fmt.Errorf("could not keep image %s: %w", k.Image, err)
		}
	}
	return nil
}

// ReleaseImages undoes KeepImages. The engine is from WithKeptImages.
func (e *Engine) ReleaseImages(ctx context.Context, w Workload) error {
	return e.images(nil).Release(ctx, w.holder(), e.kept)
}

// LeavesData reports whether any data of a workload outlives its instances.
func (e *Engine) LeavesData(ctx context.Context, w Workload) (bool, error) {
	volumes, err := e.dataOf(ctx, w)
	return slices.ContainsFunc(volumes, isRetained) || w.writesOutside(volumes), err
}

func isRetained(v volume.Stored) bool { return v.Config[app.KeyRetain] != "false" }
