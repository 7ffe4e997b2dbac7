package temporary

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Toolbox returns the request to create a helper container without an image or a network. A restricted project may require certain limits, ID map
// settings and pools, so the helper container takes these settings and its root disk device from config and devices, which must be those of an
// instance that the project has accepted.
func Toolbox(name, owner string, config map[string]string, devices map[string]map[string]string) incus.InstancesPost {
	post := incus.InstancesPost{Name: name, Type: "container", Source: incus.InstanceSource{Type: "none"}}
	post.Description = "temporary container of " + owner
	post.Profiles = []string{} // unlike nil, this leaves out the default profile

	post.Config = map[string]string{inventory.BootKey: inventory.NoBoot}
	for _, key := range []string{"limits.cpu", "limits.memory", "limits.processes", "security.idmap.isolated", "security.idmap.size"} {
		if config[key] != "" {
			post.Config[key] = config[key]
		}
	}

	post.Devices = map[string]map[string]string{}
	for _, device := range devices {
		if device["type"] == "disk" && device["path"] == "/" {
			post.Devices["root"] = device
		}
	}
	return post
}
