package compose

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// WithShared returns an App with some of its volumes in shared storage. folders has their folders by their keys.
func WithShared(a renderer.App, folders map[string]string) renderer.App {
	isShared := func(v renderer.Volume) bool { return v.Common != nil && folders[v.Common.Key] != "" }
	volumes := a.Volumes
	if !slices.ContainsFunc(volumes, isShared) {
		return a
	}

	a.Volumes = slices.DeleteFunc(slices.Clone(volumes), isShared)
	a.Devices = maps.Clone(a.Devices)
	a.HostPaths = maps.Clone(a.HostPaths)
	for _, v := range volumes {
		if isShared(v) {
			MountShared(&a, v.Name, launcher.SharedVolume{
				Folder: folders[v.Common.Key], Subpath: v.Subpath, Path: v.Path, ReadOnly: v.ReadOnly, NoCopy: v.Common.Empty,
			})
		}
	}

	a.Files = slices.Clone(a.Files)
	a.Container.Options.Staged = slices.Clone(a.Container.Options.Staged)
	stageFiles(&a)
	return a
}

// MountShared gives an App a volume in shared storage, under a name that no other one has.
func MountShared(a *renderer.App, name string, v launcher.SharedVolume) {
	a.Container.Options.Shared = append(a.Container.Options.Shared, v)

	if share, isNFS := launcher.Export(v.Source()); isNFS {
		share.Path = v.Path
		share.ReadOnly = v.ReadOnly
		mountShare(a, share)
		return
	}

	name = "shared." + name
	a.HostPaths[name] = renderer.ExistingPath
	a.Devices[name] = map[string]string{"type": "disk", "source": v.Source(), "path": v.Path, app.KeyShared: "true"}
	if v.ReadOnly {
		a.Devices[name]["readonly"] = "true"
	}
}
