package stack

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file maps the volumes of the Compose files to Incus volumes, and applies their settings. An Incus volume is called STACK-KEY, where KEY is
// normally the volume's key in the Compose file. As in Docker, however, a volume is identified by its `name`, so it keeps its Incus volume if the
// user changes the key. That name is called the "Docker name" here; it is in the field Named, and is STACK_KEY by default.
//
// In shared storage, which all nodes can reach, a Compose volume is a folder instead of an Incus volume. The same rules choose the folder's name.

// volumeKeys holds what is known about a stack's existing volumes, in order to find the Incus volume for a Compose volume.
type volumeKeys struct {
	stack        string
	exists       map[string]bool   // keyed by Incus name
	isUnmounted  map[string]bool   // the volumes that exist, but that no service currently mounts
	byDockerName map[string]string // maps Docker names to Incus names
	mountedAt    map[string]string // maps APP:PATH to the Incus name of the volume that is mounted there
}

// knownVolumes returns the volumeKeys for the volumes that the existing services mount.
func knownVolumes(stack string, all Services) volumeKeys {
	k := volumeKeys{stack: stack, exists: map[string]bool{}, byDockerName: map[string]string{}, mountedAt: map[string]string{}}
	for appName, s := range all {
		if i := s.Observed.First(); i != nil {
			for device, mount := range inventory.MountsOf(i.Devices) {
				k.mountedAt[appName+":"+i.Devices[device]["path"]] = mount.Volume
			}
		}
		maps.Copy(k.byDockerName, s.NamedVolumes)
		for _, name := range s.Volumes {
			k.exists[name] = true
		}
	}
	return k
}

// knownFolders is like knownVolumes, for shared storage. Each folder is treated as an Incus volume whose key is the folder's base name.
func knownFolders(stack string, all Services) volumeKeys {
	k := volumeKeys{stack: stack, exists: map[string]bool{}, byDockerName: map[string]string{}, mountedAt: map[string]string{}}
	for appName, s := range all {
		for at, folder := range s.SharedAt {
			k.mountedAt[appName+":"+at] = k.volumeOf(folder)
		}
		for named, folder := range s.SharedNamed {
			k.byDockerName[named] = k.volumeOf(folder)
		}
		for _, folder := range s.SharedFolders {
			k.exists[k.volumeOf(folder)] = true
		}
	}
	return k
}

// volumeOf returns the name STACK-KEY for a folder in shared storage, so that the rules for Incus volumes apply to the folder too.
func (k volumeKeys) volumeOf(folder string) string { return k.stack + "-" + path.Base(folder) }

// withFolders is like withUnmounted, for the folders in shared storage. h is the stack's record of its data, which lists these folders.
func (k volumeKeys) withFolders(h plan.History) volumeKeys {
	kept := map[string]volume.Stored{}
	for _, folder := range h.SharedPaths() {
		var v volume.Stored
		v.Config = map[string]string{app.KeyDockerName: h.Folders[path.Base(folder)].DockerName}
		kept[k.volumeOf(folder)] = v
	}
	return k.withUnmounted(kept)
}

// sharedFolderName returns the base name of the folder in shared storage for a Compose volume key.
func (b appBuilder) sharedFolderName(key string) string {
	return b.sharedFolderKeys.incusKeyOf(b.Project.Volume(key), b.Project)
}

// withUnmounted returns a copy of k that also knows the volumes on the server that no service mounts. With them, a service may get another volume than
// the plan has assumed. The planned steps stay the same, because a service that starts to mount a volume gets a new instance with either one.
func (k volumeKeys) withUnmounted(all map[string]volume.Stored) volumeKeys {
	with := volumeKeys{stack: k.stack, exists: maps.Clone(k.exists), isUnmounted: map[string]bool{}, byDockerName: maps.Clone(k.byDockerName)}
	with.mountedAt = k.mountedAt
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if k.exists[name] {
			continue
		}

		with.exists[name] = true
		with.isUnmounted[name] = true
		if named := all[name].Config[app.KeyDockerName]; named != "" && with.byDockerName[named] == "" {
			with.byDockerName[named] = name
		}
	}
	return with
}

// incusKeyOf returns the KEY part of the Incus name for v. That is the key of the existing volume with the same Docker name if there is one, and otherwise
// v.Key.
func (k volumeKeys) incusKeyOf(v renderer.CommonVolume, project *compose.Project) string {
	if k.keepsFormerKey(v, project) {
		return v.FormerKey
	}
	if v.Named == "" {
		return v.Key
	}

	name := k.byDockerName[v.Named]
	// If no volume has recorded the Docker name, but it has the default form STACK_KEY, it refers to the volume with that key.
	if key, hasDefaultForm := strings.CutPrefix(v.Named, k.stack+"_"); name == "" && hasDefaultForm {
		name = k.stack + "-" + compose.VolumeKey(key)
	}
	if !k.exists[name] || k.keepsFormerVolume(v.Name(), name, project) {
		return v.Key
	}
	return strings.TrimPrefix(name, k.stack+"-")
}

// keepsFormerKey reports whether the data of v is in a volume that an earlier release has created under v.FormerKey. If the files now have several
// volumes with that key, the data belongs to the one that has no volume of its own, or else to the one at the path where it is mounted.
func (k volumeKeys) keepsFormerKey(v renderer.CommonVolume, project *compose.Project) bool {
	former := k.stack + "-" + v.FormerKey
	if v.FormerKey == "" || k.exists[v.Name()] || !k.exists[former] {
		return false
	}

	hasRival, isAtItsPath := false, false
	for _, s := range project.Services {
		for _, mount := range s.App.Volumes {
			switch other := mount.Common; {
			case other == nil:
			case other.Key == v.Key:
				isAtItsPath = isAtItsPath || k.mountedAt[s.App.Name+":"+mount.Path] == former
			case cmp.Or(other.FormerKey, other.Key) == v.FormerKey && (other.FormerKey == "" || !k.exists[other.Name()]):
				hasRival = true
			}
		}
	}
	return isAtItsPath || !hasRival
}

// keepsFormerVolume reports whether a Compose volume must stay with the Incus volume for its key (own), although its `name` refers to another volume
// (other). An earlier release (4a513180) ignored `name` and created a volume for each key, so own may have data that other lacks.
func (k volumeKeys) keepsFormerVolume(own, other string, project *compose.Project) bool {
	isLegacyVolume := k.exists[own] && !slices.Contains(slices.Collect(maps.Values(k.byDockerName)), own) // exists without a Docker name
	if !isLegacyVolume {
		return false
	}

	isUsedByAnotherKey := project.Mounts(other) // the two keys would then share one volume
	wouldDisplaceMounted := k.isUnmounted[other] && !k.isUnmounted[own]
	return isUsedByAnotherKey || wouldDisplaceMounted
}

// applyVolumeSettings applies the argument `volumes` to the App's volumes, and gives each the key under which it exists in Incus.
func (b appBuilder) applyVolumeSettings(a *renderer.App) {
	for n, v := range a.Volumes {
		if v.Common != nil {
			a.Volumes[n] = b.withVolumeSettings(v)
		}
	}
}

// withVolumeSettings returns v, a volume of the stack, with its Incus key and with the pool and size from the argument `volumes`.
func (b appBuilder) withVolumeSettings(v renderer.Volume) renderer.Volume {
	settings := b.VolumeSettings[v.Common.Key]
	common := *v.Common
	common.Key = b.volumeKeys.incusKeyOf(common, b.Project)
	common.Pool = settings.Pool
	if common.Key == common.FormerKey { // the device is named after the key
		v.Name = strings.Replace(v.Name, v.Common.Key, common.Key, 1)
	}

	v.Common = &common
	v.Size = settings.Size
	return v
}

// dropCoveredImageVolumes removes a VOLUME of the image if the Compose files mount the same path, but that path has been rewritten. That happens below
// /var/run, which is a symbolic link: the mount's path is then below /run, and only a.WrittenPaths has the original path. Earlier releases
// missed the duplicate and created the image's volume, so a volume that is already mounted stays.
//
// The first composeCount elements of a.Volumes come from the Compose files, and the rest from the image.
func (b appBuilder) dropCoveredImageVolumes(a *renderer.App, composeCount int) {
	imageVolumes := slices.DeleteFunc(slices.Clone(a.Volumes[composeCount:]), func(v renderer.Volume) bool {
		if v.Common == nil || (b.volumeKeys.exists[v.Common.Name()] && !b.volumeKeys.isUnmounted[v.Common.Name()]) {
			return false
		}
		return slices.Contains(slices.Collect(maps.Values(a.WrittenPaths)), v.Path)
	})
	a.Volumes = append(a.Volumes[:composeCount], imageVolumes...)
}
