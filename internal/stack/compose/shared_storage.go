package compose

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file moves volumes to shared storage, which is a folder that all nodes of a cluster can reach: either an NFS export, or a path that exists on
// every node. Such a volume is a subfolder there instead of an Incus volume.

// WithShared returns a copy of the App in which some volumes are mounted from shared storage. folders maps the keys of those volumes to their folders
// in shared storage.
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

	// The new mounts may hide copied files, which the launcher then has to put in place at startup.
	a.Files = slices.Clone(a.Files)
	a.Container.Options.StagedFiles = slices.Clone(a.Container.Options.StagedFiles)
	stageFiles(&a)
	return a
}

// MountShared adds a volume in shared storage to an App, as an NFS share or as a disk device. name must be unique among the App's shared volumes.
func MountShared(a *renderer.App, name string, v launcher.SharedVolume) {
	a.Container.Options.SharedVolumes = append(a.Container.Options.SharedVolumes, v)

	if share, isNFS := launcher.NFSShareOf(v.Source()); isNFS {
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
