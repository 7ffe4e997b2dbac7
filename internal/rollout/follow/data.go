package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// HasData reports whether an App, or a service of a stack, can write to anything that outlives its instances.
func (r *Record) HasData(a renderer.App) bool {
	return len(a.Volumes) > 0 || WritesOutside(a) || r.DataDevice
}

// RecordDevices sets DataDevice. Only the server knows the devices of profiles, and a plan can't ask it.
func (r *Record) RecordDevices(seen inventory.App) {
	r.DataDevice = false
	for _, i := range seen.Instances() {
		r.DataDevice = r.DataDevice || app.HoldsData(i.Devices)
	}
}

// WritesOutside reports whether an App has a disk that it can write to, other than its managed volumes and those of profiles.
func WritesOutside(a renderer.App) bool {
	isExisting := func(v renderer.Volume) bool { return v.Existing != "" }
	return app.HoldsData(a.Devices) || len(a.Container.Options.WrittenShares()) > 0 || slices.ContainsFunc(a.Volumes, isExisting)
}

// ProfilesHoldData reports whether any of some profiles has such a disk.
func ProfilesHoldData(ctx context.Context, e *rollout.Engine, names []string) (bool, error) {
	for _, name := range names {
		profile, _, err := e.Incus.GetProfile(ctx, name)
		if errors.Is(err, incus.ErrNotFound) { // the same apply may create it
			continue
		}
		if err != nil {
			return false, fmt.Errorf("could not read profile %s: %w", name, err)
		}
		if app.HoldsData(profile.Devices) {
			return true, nil
		}
	}
	return false, nil
}
