package container

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
)

// Incus doesn't start a container that lacks a required device, and never tries again. But it plugs an optional one in whenever that appears.

// isPlugged reports whether a device is a file in /dev that must exist.
func isPlugged(device map[string]string) bool {
	return device["type"] != "disk" && instance.RequiredPath(device) != ""
}

// leaveToLauncher makes the launcher wait for the plugged devices, if it can.
func leaveToLauncher(config map[string]string, devices map[string]map[string]string) {
	if settings, _ := launcher.Parse(config[launcher.Key]); !settings.AwaitsDevices {
		return
	}
	for name, device := range devices {
		if isPlugged(device) {
			devices[name] = app.Adapted(device, map[string]string{"required": "false", launcher.AwaitedKey: "true"})
		}
	}
}
