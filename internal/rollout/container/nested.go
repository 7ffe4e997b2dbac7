package container

import (
	"context"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// This file handles nested mounts: disks whose mount point lies inside a folder that is mounted from the server. Incus may mount the folder over such a
// disk, which hides the disk's files.

// NestDisks hands the nested disks of a new container to its launcher, which mounts them so that they are visible. It does nothing unless the container
// has a launcher that runs as root.
func (s *Setup) NestDisks(ctx context.Context, instances *instance.Client, name string, spec renderer.Spec) error {
	if s == nil || s.whyNoLauncher(spec) != "" || !AllowsLowLevel(s.Site) { // only raw.lxc can start the launcher as root
		return nil
	}
	if app.IsAgent(s.App.Config) || !instance.HasNestedDisks(expandedDevices(s.Site, spec)) { // the provider's agents manage their own disks
		return nil
	}
	return instances.NestDisks(ctx, name)
}

// NestingWarnings warns about nested disks that may be hidden in an instance that NestDisks doesn't cover. A disk is hidden if Incus maps
// the file owners of the folder (shift), but not those of the disk. This is only a warning, because a volume may have mapped owners although its device
// doesn't say so.
func NestingWarnings(target site.Site, a renderer.App, spec renderer.Spec, isContainerImage bool) (all []inventory.Problem) {
	launcherMountsDisks := isContainerImage && AllowsLowLevel(target)
	if launcherMountsDisks || a.VM || app.IsTrue(configValue(target, spec, "security.privileged")) {
		return nil
	}

	devices := expandedDevices(target, spec)
	for _, folder := range slices.Sorted(maps.Keys(devices)) {
		for _, name := range instance.DisksBelow(devices[folder], spec.Devices) {
			if app.IsTrue(devices[folder]["shift"]) && !app.IsTrue(devices[name]["shift"]) {
				all = append(all, inventory.Warning("Files may be hidden", "Incus mounts the server's folder at %s over the mount at %s, "+
					"which fails the apply. Choose a path outside %[1]s", devices[folder]["path"], devices[name]["path"]))
			}
		}
	}
	return all
}
