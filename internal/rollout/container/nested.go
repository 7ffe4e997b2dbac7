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

// NestDisks lets a new container see the disks inside its folders of the server. That needs the launcher, as root.
func (s *Setup) NestDisks(ctx context.Context, instances *instance.Client, name string, spec renderer.Spec) error {
	if s == nil || s.withoutLauncher(spec) != "" || !AllowsLowLevel(s.Site) {
		return nil
	}
	if app.IsAgent(s.App.Config) || !instance.HasNestedDisks(devicesOf(s.Site, spec)) { // an agent changes its own disks
		return nil
	}
	return instances.NestDisks(ctx, name)
}

// NestingWarnings warns of the disks that NestDisks can't help. Only the start shows whether they are hidden, because a volume may have mapped owners.
func NestingWarnings(s site.Site, a renderer.App, spec renderer.Spec, containerImage bool) (all []inventory.Problem) {
	isHelped := containerImage && AllowsLowLevel(s)
	if isHelped || a.VM || app.IsTrue(configured(s, spec, "security.privileged")) {
		return nil
	}

	devices := devicesOf(s, spec)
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
