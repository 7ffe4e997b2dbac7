package image

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// DownloadedFor returns the fingerprints of the images that the server downloaded for instances of an App.
func DownloadedFor(a inventory.App) map[string]bool {
	images := map[string]bool{}
	for _, i := range a.Instances() {
		if i.Config[app.KeyDownloaded] != "" {
			images[i.Tags.Image] = true
		}
	}
	return images
}

// GetAgain downloads an image again if it was deleted after Get returned it. That can happen because other Apps consider the image unused until its
// first instance exists.
func (f Finder) GetAgain(ctx context.Context, i Image, instanceType string) error {
	f.Log(ctx, "get image "+i.Source.Alias+" again, because it was deleted", nil)
	fingerprint, err := f.pull(ctx, i.Source, instanceType)
	if err != nil {
		return fmt.Errorf("its image was deleted from the server, which could not download it again: %w", err)
	}
	if fingerprint != i.Fingerprint {
		f.DeleteUnused(ctx, map[string]bool{fingerprint: true})
		return fmt.Errorf("its image %.12s was deleted from the server, and %q now refers to another image, %.12s", i.Fingerprint, i.Source.Alias, fingerprint)
	}
	return nil
}

// DeleteUnused deletes the given images, so that updates don't leave old images behind. It keeps an image if an existing instance was
// created from it, if f.Needed lists it because a rollback to a restore point would need it, or if it has an alias. Errors are only logged.
func (f Finder) DeleteUnused(ctx context.Context, images map[string]bool) {
	if len(images) == 0 {
		return
	}
	ctx, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()

	used, err := f.Incus.GetUsedImages(ctx)
	unused := func(image string) bool { return !used[image] }
	// Call f.Needed only if there is an image to delete.
	if err == nil && f.Needed != nil && slices.ContainsFunc(slices.Collect(maps.Keys(images)), unused) {
		var needed map[string]bool
		needed, err = f.Needed(ctx)
		maps.Copy(used, needed)
	}

	for fingerprint := range images {
		if err != nil {
			break
		}
		if used[fingerprint] {
			continue
		}
		var found *incus.Image
		if found, err = f.Incus.GetImage(ctx, fingerprint); err == nil && len(found.Aliases) == 0 {
			err = f.Incus.DeleteImage(ctx, fingerprint)
		}
		if errors.Is(err, incus.ErrNotFound) {
			err = nil
		}
	}
	if err != nil {
		f.Log(ctx, "could not delete unused images", map[string]any{"error": err.Error()})
	}
}
