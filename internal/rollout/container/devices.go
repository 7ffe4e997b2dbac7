package container

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
)

// This file handles host devices that may be missing when a container starts. Incus refuses to start a container whose required device is missing, and
// never tries again. However, it hot-plugs an optional device as soon as the device appears. So the provider marks such devices as optional, and the
// launcher waits for them inside the container.

// isRequiredHostDevice reports whether a device passes through a file in the host's /dev that must exist for the container to start.
func isRequiredHostDevice(device map[string]string) bool {
	return device["type"] != "disk" && instance.RequiredPath(device) != ""
}

// delegateDeviceWait marks the required host devices as optional and as awaited by the launcher. It does nothing unless the launcher's settings in
// config make the launcher wait for devices.
func delegateDeviceWait(config map[string]string, devices map[string]map[string]string) {
	if settings, _ := launcher.Parse(config[launcher.Key]); !settings.AwaitsDevices {
		return
	}
	for name, device := range devices {
		if isRequiredHostDevice(device) {
			devices[name] = app.AdaptDevice(device, map[string]string{"required": "false", launcher.AwaitedKey: "true"})
		}
	}
}
