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

// This file handles disks that are mounted inside other disks. Incus cannot mount a disk below an ID-mapped mount. Such a disk is attached at a
// staging path instead, and the launcher (the provider's program that starts the container's software) mounts it at its real path.

// HasNestedDisks reports whether any disk is mounted inside another disk, not counting the root disk.
func HasNestedDisks(devices map[string]map[string]string) bool {
	for _, device := range devices {
		if len(DisksBelow(device, devices)) > 0 {
			return true
		}
	}
	return false
}

// DisksBelow returns the sorted names of the disks that are mounted inside outer. It returns nil for the root disk.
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

// NestDisks moves the nested disks that Incus cannot mount to their staging paths. The container must be stopped.
func (c *Client) NestDisks(ctx context.Context, name string) error {
	return c.edit(ctx, name, func(raw *incus.Instance, put *incus.InstancePut) (bool, error) {
		staged, err := c.disksToStage(ctx, raw)

		put.Devices = maps.Clone(put.Devices)
		for _, disk := range staged {
			at := launcher.NestedPath(path.Join("/", raw.Devices[disk]["path"]))
			put.Devices[disk] = app.AdaptDevice(raw.Devices[disk], map[string]string{"path": at})
		}
		return len(staged) > 0, err
	})
}

// disksToStage returns the names of the disks that are below an ID-mapped disk, except for those that cannot be mounted from a staging path.
func (c *Client) disksToStage(ctx context.Context, raw *incus.Instance) (names []string, err error) {
	if app.IsTrue(raw.ExpandedConfig["security.privileged"]) { // a privileged container has no ID mapping
		return nil, nil
	}

	for _, outer := range raw.ExpandedDevices {
		below := DisksBelow(outer, raw.Devices)
		if len(below) == 0 {
			continue
		}

		mapped, err := c.isIDMapped(ctx, raw, outer)
		if err != nil {
			return nil, err
		}
		if mapped {
			names = append(names, below...)
		}
	}

	settings, _ := launcher.Parse(raw.Config[launcher.Key])
	return slices.DeleteFunc(names, func(name string) bool {
		disk := app.DeviceAsWritten(raw.Devices[name])
		// Neither the placeholder on which a network share is mounted later, nor an overlay of the files at its path, can be staged.
		awaitsShare := slices.ContainsFunc(settings.Shares, func(share launcher.Share) bool { return share.Path == disk["path"] })
		return awaitsShare || disk["source"] == "tmpfs-overlay:"
	}), nil
}

// isIDMapped reports whether a disk is mounted with shifted user and group IDs.
func (c *Client) isIDMapped(ctx context.Context, raw *incus.Instance, disk map[string]string) (bool, error) {
	if disk["pool"] == "" { // a path of the host
		return app.IsTrue(disk["shift"]), nil
	}

	name, _, _ := strings.Cut(disk["source"], "/")
	volume, _, err := c.Incus.UseTarget(raw.Location).GetStoragePoolVolume(ctx, disk["pool"], name)
	if err != nil {
		return false, err
	}
	return app.IsTrue(volume.Config[incus.ShiftedKey]), nil
}
