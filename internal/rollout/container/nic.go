package container

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
)

// This file speeds up the start of containers on bridges without IPv6. Incus 7.0 waits 5 seconds for DHCPv6 at every start, unless the network device
// has ipv6.address = none.

// turnOffIPv6 sets ipv6.address = none on the devices that connect to a bridge without IPv6. A device that comes from a profile is first copied to the
// instance, and is listed in the tag app.KeyNICs, so that the copy can be told from a device that the user has configured.
func (n networks) turnOffIPv6(config map[string]string, devices map[string]map[string]string) {
	var copies []string
	for name, nic := range n.nicsWithoutIPv6 {
		if devices[name] == nil {
			devices[name] = maps.Clone(nic)
			copies = append(copies, name)
		}
		if _, given := devices[name]["ipv6.address"]; !given {
			devices[name]["ipv6.address"] = "none"
		}
	}
	if len(copies) > 0 {
		slices.Sort(copies)
		config[app.KeyNICs] = strings.Join(copies, ",")
	}
}

// Create creates an instance and the volume for its log.
//
// Incus releases before 7.0.2 reject the ipv6.address = none that Setup.Configure adds, and no API extension identifies them. So after that error,
// Create tries again without that setting. plainDevices are the devices as they were before Setup.Configure.
func Create(
	ctx context.Context, c *instance.Client, node string, post incus.InstancesPost, plainDevices map[string]map[string]string, deadline time.Time,
) (*instance.Creation, error) {
	if err := logs.Provide(ctx, c.Incus.UseTarget(node), post); err != nil {
		return nil, fmt.Errorf("could not create the volume for its log: %w", err)
	}

	creation, err := c.Create(ctx, node, post, deadline)
	if err == nil || !strings.Contains(err.Error(), `Cannot specify "ipv6.address"`) {
		return creation, err
	}

	return c.Create(ctx, node, restoreIPv6(post, plainDevices), deadline)
}

// restoreIPv6 undoes turnOffIPv6, and keeps all other changes to the devices.
func restoreIPv6(post incus.InstancesPost, plainDevices map[string]map[string]string) incus.InstancesPost {
	post.Devices, post.Config = maps.Clone(post.Devices), maps.Clone(post.Config)
	for name := range strings.SplitSeq(post.Config[app.KeyNICs], ",") {
		delete(post.Devices, name)
	}
	delete(post.Config, app.KeyNICs)

	for name, device := range post.Devices {
		if device["ipv6.address"] == "none" && plainDevices[name]["ipv6.address"] != "none" {
			post.Devices[name] = maps.Clone(device)
			delete(post.Devices[name], "ipv6.address")
		}
	}
	return post
}

// KeepWithoutIPv6 preserves ipv6.address = none on NICs during an update in place, because removing it would interrupt the network.
// It also removes the NICs that the App now defines itself from app.KeyNICs, the list of NICs copied from profiles. raw is the instance as it is now;
// config and devices are about to be written to it, and are modified in place.
func KeepWithoutIPv6(raw *incus.Instance, config map[string]string, devices map[string]map[string]string) {
	copies := strings.Split(config[app.KeyNICs], ",")
	for name, device := range devices {
		if _, given := device["ipv6.address"]; !given && device["type"] == "nic" && raw.Devices[name]["ipv6.address"] == "none" {
			device["ipv6.address"] = "none"
		}
		copies = slices.DeleteFunc(copies, func(one string) bool { return one == name })
	}
	if config[app.KeyNICs] != "" {
		config[app.KeyNICs] = strings.Join(copies, ",")
	}
}
