package rollout

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Assuming returns an engine that reads the server as it will be when some copies are abandoned. It is for plans, and must not write.
func (e *Engine) Assuming(copies []inventory.Abandoned) *Engine {
	if len(copies) == 0 {
		return e
	}
	with := *e
	with.Incus = assuming{e.Incus, copies}
	return &with
}

type assuming struct {
	Incus
	copies []inventory.Abandoned
}

func (a assuming) GetProfiles(ctx context.Context) ([]incus.Profile, error) {
	profiles, err := a.Incus.GetProfiles(ctx)
	for _, abandoned := range a.copies {
		profiles = append(slices.Clip(profiles), abandoned.Fence())
	}
	return profiles, err
}

// GetInstances gives the instances on an evacuated node the tag of their fence.
func (a assuming) GetInstances(ctx context.Context, filter incus.InstancesFilter) ([]incus.Instance, error) {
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
