package instance

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// MissingHostPath finds a device whose host path does not exist on a node, and returns the device's name and that path. It returns empty strings if
// all paths exist, or if the server's response is inconclusive. config and devices must include the settings of profiles.
//
// Incus has no API for the files of the host, but it validates the sources of disks when it creates an instance. MissingHostPath therefore requests
// an empty instance with one disk for each path. The last disk has an impossible source, so that the request always fails and leaves nothing behind.
func (c *Client) MissingHostPath(ctx context.Context, node string, config map[string]string, devices map[string]map[string]string) (device, path string) {
	post := incus.InstancesPost{Name: "homelab-ops-check-" + strings.ToLower(rand.Text()), Type: "container", Source: incus.InstanceSource{Type: "none"}}
	post.Profiles = []string{} // not even the default profile
	post.Config = map[string]string{}
	post.Devices = map[string]map[string]string{}
	for _, key := range []string{"limits.cpu", "limits.memory", "limits.processes"} { // a project with limits requires these keys
		if config[key] != "" {
			post.Config[key] = config[key]
		}
	}

	var names []string
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		if source := RequiredPath(devices[name]); source != "" {
			post.Devices[fmt.Sprint("check", len(names))] = map[string]string{"type": "disk", "source": source, "path": fmt.Sprint("/check/", len(names))}
			names = append(names, name)
		} else if d := devices[name]; d["type"] == "disk" && d["path"] == "/" {
			post.Devices["root"] = d
		}
	}
	if len(names) == 0 {
		return "", ""
	}
	post.Devices["last"] = map[string]string{"type": "disk", "source": "/dev/null/none", "path": "/last"} // Incus checks disks in the order of their paths

	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	err := c.create(ctx, node, post, &Creation{})
	if err == nil { // not expected, because of the last disk
		err = c.Discard(ctx, post.Name)
	}

	for n, name := range names {
		path := RequiredPath(devices[name])
		if err != nil && strings.Contains(err.Error(), fmt.Sprintf("Missing source path %q for disk \"check%d\"", path, n)) {
			return name, path
		}
	}
	c.Log(ctx, "checked the paths of devices on the host", map[string]any{"answer": fmt.Sprint(err)})
	return "", ""
}

// MakeMissingOptional marks the devices of an instance as optional if their host paths no longer exist, because the instance could not start again
// otherwise. It returns the names of those devices. next holds the devices of the instance's replacement, whose paths are skipped because they have
// already been checked.
func (c *Client) MakeMissingOptional(ctx context.Context, node string, i *inventory.Instance, config map[string]string, next map[string]map[string]string,
) ([]string, error) {
	unchecked := maps.Clone(i.Devices)
	// The launcher (the provider's program that starts the container's software) waits for some devices itself. The provider has made those optional in
	// Incus, so MissingHostPath would skip them. Check them as the user configured them.
	for name, device := range unchecked {
		if device[launcher.AwaitedKey] != "" {
			unchecked[name] = app.DeviceAsWritten(device)
		}
	}
	maps.DeleteFunc(unchecked, func(name string, d map[string]string) bool {
		return RequiredPath(d) != "" && RequiredPath(d) == RequiredPath(next[name])
	})

	// MissingHostPath finds only one device per call.
	optional := map[string]map[string]string{}
	for {
		name, _ := c.MissingHostPath(ctx, node, config, unchecked)
		if name == "" {
			break
		}
		optional[name] = maps.Clone(unchecked[name])
		optional[name]["required"] = "false"
		delete(optional[name], "recursive") // Incus only allows this option for a folder that exists
		delete(unchecked, name)
	}
	if len(optional) == 0 {
		return nil, nil
	}

	return slices.Sorted(maps.Keys(optional)), c.Change(ctx, i.Name, func(raw *incus.Instance) incus.InstancePut {
		put := raw.Put()
		put.Devices = map[string]map[string]string{}
		maps.Copy(put.Devices, raw.Devices)
		maps.Copy(put.Devices, optional)
		return put
	})
}

// RequiredPath returns the host path that must exist for a device to start, or "" if the device requires none.
func RequiredPath(device map[string]string) string {
	switch kind := device["type"]; {
	case device["required"] != "" && !app.IsTrue(device["required"]), app.IsTrue(device["optional"]): // the device is optional
		return ""
	case app.IsHostPath(device):
		return device["source"]
	case (kind == "unix-char" || kind == "unix-block") && (device["major"] == "" || device["minor"] == ""): // Incus reads the numbers from the host's file
		return cmp.Or(device["source"], device["path"])
	}
	return ""
}
