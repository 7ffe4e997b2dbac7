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

// This file determines whether a workload has persistent data. The update rules are stricter for such a workload, because a new major version may
// convert the data.

// HasData reports whether an App, or a service of a stack, can write to anything that outlives its instances.
func (r *Record) HasData(a renderer.App) bool {
	return len(a.Volumes) > 0 || WritesOutside(a) || r.HasDataDevice
}

// RecordDevices sets r.HasDataDevice from the devices of the App's instances. The result is stored because only the server knows the devices that come from
// profiles, and the plan must decide without querying the server.
func (r *Record) RecordDevices(seen inventory.App) {
	r.HasDataDevice = false
	for _, i := range seen.Instances() {
		r.HasDataDevice = r.HasDataDevice || app.HoldsData(i.Devices)
	}
}

// WritesOutside reports whether an App can write to storage outside the volumes that the provider manages: a disk device, a network share or a
// pre-existing volume. It ignores the devices of profiles; see ProfilesHoldData.
func WritesOutside(a renderer.App) bool {
	isExisting := func(v renderer.Volume) bool { return v.Existing != "" }
	return app.HoldsData(a.Devices) || len(a.Container.Options.WrittenShares()) > 0 || slices.ContainsFunc(a.Volumes, isExisting)
}

// ProfilesHoldData reports whether any of the named profiles has a disk device that can hold persistent data.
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
