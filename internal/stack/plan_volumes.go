package stack

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file gives the volumes of the files their names and their settings.

// volumeKeys tells which Incus volume a named volume of the Compose file is. As in Docker, its name decides, and its key may change.
type volumeKeys struct {
	stack  string
	exists map[string]bool   // by the name in Incus
	kept   map[string]bool   // no service mounts it now
	named  map[string]string // the name in Incus, by the name in Docker
}

func knownVolumes(stack string, all Services) volumeKeys {
	k := volumeKeys{stack: stack, exists: map[string]bool{}, named: map[string]string{}}
	for _, s := range all {
		maps.Copy(k.named, s.Named)
		for _, name := range s.Volumes {
			k.exists[name] = true
		}
	}
	return k
}

// knownFolders is knownVolumes for shared storage. A folder stands for the Incus volume with its name as the key.
func knownFolders(stack string, all Services) volumeKeys {
	k := volumeKeys{stack: stack, exists: map[string]bool{}, named: map[string]string{}}
	for _, s := range all {
		for named, folder := range s.SharedNamed {
			k.named[named] = k.volumeOf(folder)
		}
		for _, folder := range s.Shared {
			k.exists[k.volumeOf(folder)] = true
		}
	}
	return k
}

func (k volumeKeys) volumeOf(folder string) string { return k.stack + "-" + path.Base(folder) }

// withFolders is withKept for shared storage.
func (k volumeKeys) withFolders(h plan.History) volumeKeys {
	kept := map[string]volume.Stored{}
	for _, folder := range h.SharedPaths() {
		var v volume.Stored
		v.Config = map[string]string{app.KeyNamed: h.Folders[path.Base(folder)].Named}
		kept[k.volumeOf(folder)] = v
	}
	return k.withKept(kept)
}

// sharedName returns the name of the folder in shared storage for a key of the files.
func (b blueprint) sharedName(key string) string {
	return b.sharedKeys.keyOf(b.Project.Volume(key), b.Project)
}

// withKept returns the keys with the volumes that no service mounts. A service that mounts one gets a new instance anyway, so its plan stays the same.
func (k volumeKeys) withKept(all map[string]volume.Stored) volumeKeys {
	with := volumeKeys{stack: k.stack, exists: maps.Clone(k.exists), kept: map[string]bool{}, named: maps.Clone(k.named)}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if k.exists[name] {
			continue
		}

		with.exists[name] = true
		with.kept[name] = true
		if named := all[name].Config[app.KeyNamed]; named != "" && with.named[named] == "" {
			with.named[named] = name
		}
	}
	return with
}

// keyOf returns the key in the name of the Incus volume.
func (k volumeKeys) keyOf(v renderer.CommonVolume, project *compose.Project) string {
	if v.Named == "" {
		return v.Key
	}

	name := k.named[v.Named]
	if key, usual := strings.CutPrefix(v.Named, k.stack+"_"); name == "" && usual { // Docker's name for a volume with that key
		name = k.stack + "-" + compose.VolumeKey(key)
	}
	if !k.exists[name] || k.keepsFormerVolume(v.Name(), name, project) {
		return v.Key
	}
	return strings.TrimPrefix(name, k.stack+"-")
}

// keepsFormerVolume reports whether a key stays with the volume own, although its `name` refers to the volume other. 4a513180 has ignored
// `name`, so each key of that time has its own data.
func (k volumeKeys) keepsFormerVolume(own, other string, project *compose.Project) bool {
	fromThatTime := k.exists[own] && !slices.Contains(slices.Collect(maps.Values(k.named)), own)
	if !fromThatTime {
		return false
	}

	// Two keys would share one volume, or a volume in use would give way to one that the stack has left.
	return project.Mounts(other) || (k.kept[other] && !k.kept[own])
}

// store applies the argument to the volumes of an App, and gives them the keys under which they exist.
func (b blueprint) store(a *renderer.App) {
	for n, v := range a.Volumes {
		if v.Common != nil {
			a.Volumes[n] = b.withStorage(v)
		}
	}
}

func (b blueprint) withStorage(v renderer.Volume) renderer.Volume {
	settings := b.Storage[v.Common.Key]
	common := *v.Common
	common.Key = b.keys.keyOf(common, b.Project)
	common.Pool = settings.Pool

	v.Common = &common
	v.Size = settings.Size
	return v
}

// dropCovered leaves out the volumes of the image at which the files have a mount through /var/run. written is the number of volumes in the files.
// Earlier releases have missed that, so a volume that the service already has stays.
func (b blueprint) dropCovered(a *renderer.App, written int) {
	ofImage := slices.DeleteFunc(slices.Clone(a.Volumes[written:]), func(v renderer.Volume) bool {
		if v.Common == nil || (b.keys.exists[v.Common.Name()] && !b.keys.kept[v.Common.Name()]) {
			return false
		}
		return slices.Contains(slices.Collect(maps.Values(a.WrittenPaths)), v.Path)
	})
	a.Volumes = append(a.Volumes[:written], ofImage...)
}
