package rollout

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// AsIfAbandoned returns an engine that reads the server as if the given copies had already been abandoned. A copy is the part of a stack that stays
// behind on an offline node when an apply starts the stack elsewhere. The engine is meant for planning such an apply, and must not be used to write.
func (e *Engine) AsIfAbandoned(copies []inventory.Abandoned) *Engine {
	if len(copies) == 0 {
		return e
	}
	with := *e
	with.Incus = abandonedView{e.Incus, copies}
	return &with
}

// abandonedView is an Incus client whose responses include the fence of each copy. A fence is the profile that records a copy as abandoned, and
// keeps its instances from starting.
type abandonedView struct {
	Incus
	copies []inventory.Abandoned
}

// GetProfiles returns the server's profiles and the fences.
func (a abandonedView) GetProfiles(ctx context.Context) ([]incus.Profile, error) {
	profiles, err := a.Incus.GetProfiles(ctx)
	for _, abandoned := range a.copies {
		profiles = append(slices.Clip(profiles), abandoned.Fence())
	}
	return profiles, err
}

// GetInstances returns the server's instances, with the configuration of the fence added to those that belong to a copy. This applies only to
// instances that Incus can still read, such as those on an evacuated node.
func (a abandonedView) GetInstances(ctx context.Context, filter incus.InstancesFilter) ([]incus.Instance, error) {
	instances, err := a.Incus.GetInstances(ctx, filter)
	for _, abandoned := range a.copies {
		for n, raw := range instances {
			if raw.Location == abandoned.Node && !raw.Unreachable() && slices.Contains(abandoned.Instances, raw.Name) {
				instances[n].ExpandedConfig = inventory.Patched(raw.ExpandedConfig, abandoned.Fence().Config)
			}
		}
	}
	return instances, err
}
