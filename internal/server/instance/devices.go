package instance

import (
	"context"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// ReattachDevices removes the given devices from a running instance and adds them back, so that Incus recreates their firewall rules.
func (c *Client) ReattachDevices(ctx context.Context, name string, devices []string) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()

	removed := map[string]map[string]string{}
	err := c.edit(ctx, name, func(raw *incus.Instance, put *incus.InstancePut) (bool, error) {
		put.Devices = maps.Clone(raw.Devices)
		for _, device := range devices {
			if settings, exists := raw.Devices[device]; exists {
				removed[device] = settings
				delete(put.Devices, device)
			}
		}
		return len(removed) > 0, nil
	})
	if err != nil {
		return err
	}

	return c.edit(ctx, name, func(raw *incus.Instance, put *incus.InstancePut) (bool, error) {
		put.Devices = maps.Clone(raw.Devices)
		maps.Copy(put.Devices, removed)
		return len(removed) > 0, nil
	})
}
