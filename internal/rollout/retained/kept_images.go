package retained

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file keeps downloaded images on the server while no instance uses them, so that a workload can be created again without access to the
// registry. A destroy keeps the images that are needed by the retained data, or by the resource that replaces the destroyed one. The next creation
// releases them. Each kept image has an alias in Incus; see image.Kept.

// imageOwner returns the name under which the workload's images are kept, such as "stack-docs".
func (w Workload) imageOwner() string { return strings.ToLower(w.noun()) + "-" + w.Name }

// RunningImages returns the downloaded images of a workload's instances, if the server still has them.
func (store Store) RunningImages(ctx context.Context, w Workload) (all []image.Kept, err error) {
	for _, i := range w.activeInstances() {
		name := w.ImageOf(i)
		isListed := slices.ContainsFunc(all, func(k image.Kept) bool { return k.Fingerprint == i.Tags.Image && k.Image == name })
		wasDownloaded := i.Config[app.KeyDownloaded] != ""
		if isListed || !wasDownloaded {
			continue
		}

		found, err := store.engine.Incus.GetImage(ctx, i.Tags.Image)
		if errors.Is(err, incus.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		all = append(all, store.engine.Images([]string{found.Architecture}).KeptOf(ctx, i, name))
	}
	return all, nil
}

// WithKeptImages returns an engine that can use a workload's running and kept images without contacting a registry.
func (store Store) WithKeptImages(ctx context.Context, w Workload) (*rollout.Engine, error) {
	running, err := store.RunningImages(ctx, w)
	if err != nil {
		return store.engine, err
	}
	kept, err := store.engine.Images(nil).KeptFor(ctx, w.imageOwner()) // nil: no architectures, because no image has to be chosen
	if err != nil {
		return store.engine, fmt.Errorf("could not list the aliases of images: %w", err)
	}

	return store.engine.WithImages(slices.Concat(running, kept)), nil
}

// FetchImages downloads the images of a workload that has not been created yet.
func (store Store) FetchImages(ctx context.Context, wanted []image.Wanted) (all []image.Kept, err error) {
	server, err := store.engine.Incus.GetServer(ctx)
	if err != nil {
		return nil, err
	}

	for _, want := range wanted {
		found, err := store.engine.Images(server.Environment.Architectures).Fetch(ctx, want)
		if err != nil {
			return nil, err
		}
		if found.Fingerprint != "" && !slices.Contains(all, found) {
			all = append(all, found)
		}
	}
	return all, nil
}

// KeepImages protects images from deletion until the workload is created and calls ReleaseImages.
func (store Store) KeepImages(ctx context.Context, w Workload, all []image.Kept) error {
	for _, k := range all {
		err := retry.WhileTemporary(ctx, store.engine.Clock, func() error { return store.engine.Images(nil).Keep(ctx, w.imageOwner(), k) })
		if err != nil && !errors.Is(err, incus.ErrForbidden) { // a client that may not keep the image can't delete it either
			return fmt.Errorf("could not keep image %s: %w", k.Image, err)
		}
	}
	return nil
}

// ReleaseImages undoes KeepImages. The store must be on an engine from WithKeptImages.
func (store Store) ReleaseImages(ctx context.Context, w Workload) error {
	images := store.engine.Images(nil)
	return images.Release(ctx, w.imageOwner(), images.Kept)
}

// RetainsData reports whether any of the workload's data would remain after its instances are destroyed.
func (store Store) RetainsData(ctx context.Context, w Workload) (bool, error) {
	volumes, err := store.dataVolumes(ctx, w)
	return slices.ContainsFunc(volumes, isRetained) || w.writesOutside(volumes), err
}

// isRetained reports whether a volume is kept when its App or stack is destroyed.
func isRetained(v volume.Stored) bool { return v.Config[app.KeyRetain] != "false" }
