package inventory

import (
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Unmanaged returns the instance with this name if the provider doesn't manage it yet; nil otherwise.
func (r Reader) Unmanaged(ctx context.Context, name string) (*incus.Instance, error) {
	list, err := r.Incus.GetInstances(ctx, incus.InstancesFilter{})
	if err != nil {
		return nil, fmt.Errorf("could not find instance %q: %w", name, err)
	}
	for n := range list {
		raw := &list[n]
		if raw.Name != name {
			continue
		}
		if raw.Unreachable() {
			return nil, fmt.Errorf("%w: instance %q is on node %s, which can't be reached", ErrOffline, name, raw.Location)
		}
		if _, ours, _ := app.ParseTags(raw.Config); !ours {
			return raw, nil
		}
	}
	return nil, nil
}
