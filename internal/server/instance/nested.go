package instance

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// HasNestedDisks reports whether any of the devices is mounted inside another one than the root disk.
func HasNestedDisks(devices map[string]map[string]string) bool {
	for _, device := range devices {
		if len(DisksBelow(device, devices)) > 0 {
			return true
		}
	}
	return false
}

// DisksBelow returns the names of the disks that are mounted inside a device. The root disk has none.
func DisksBelow(outer map[string]string, devices map[string]map[string]string) (names []string) {
	top := path.Join("/", outer["path"])
	for name, device := range devices {
		if outer["type"] == "disk" && device["type"] == "disk" && strings.HasPrefix(path.Join("/", device["path"]), top+"/") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// NestDisks leaves those disks of a stopped container to its launcher that Incus can't mount; see launcher.Nested.
func (c *Client) NestDisks(ctx context.Context, name string) error {
	return c.edit(ctx, name, func(raw *incus.Instance, put *incus.InstancePut) (bool, error) {
		hidden, err := c.hiddenDisks(ctx, raw)

		put.Devices = maps.Clone(put.Devices)
		for _, disk := range hidden {
			at := launcher.NestedPath(path.Join("/", raw.Devices[disk]["path"]))
			put.Devices[disk] = app.Adapted(raw.Devices[disk], map[string]string{"path": at})
		}
		return len(hidden) > 0, err
	})
}

// hiddenDisks returns the disks below those with mapped owners, if they can be mounted from another path.
func (c *Client) hiddenDisks(ctx context.Context, raw *incus.Instance) (names []string, err error) {
	if app.IsTrue(raw.ExpandedConfig["security.privileged"]) {
		return nil, nil
	}

	for _, outer := range raw.ExpandedDevices {
		below := DisksBelow(outer, raw.Devices)
		if len(below) == 0 {
			continue
		}

		mapped, err := c.mapsOwners(ctx, raw, outer)
		if err != nil {
			return nil, err
		}
		if mapped {
			names = append(names, below...)
		}
	}

	settings, _ := launcher.Parse(raw.Config[launcher.Key])
	return slices.DeleteFunc(names, func(name string) bool {
		disk := app.AsWritten(raw.Devices[name])
		awaitsShare := slices.ContainsFunc(settings.Shares, func(share launcher.Share) bool { return share.Path == disk["path"] })
		return awaitsShare || disk["source"] == "tmpfs-overlay:"
	}), nil
}

func (c *Client) mapsOwners(ctx context.Context, raw *incus.Instance, disk map[string]string) (bool, error) {
	if disk["pool"] == "" {
		return app.IsTrue(disk["shift"]), nil
	}

	name, _, _ := strings.Cut(disk["source"], "/")
	have, _, err := c.Incus.UseTarget(raw.Location).GetStoragePoolVolume(ctx, disk["pool"], name)
	if err != nil {
		return false, err
	}
	return app.IsTrue(have.Config[incus.ShiftedKey]), nil
}
