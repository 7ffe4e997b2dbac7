package stack

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file determines what each service mounted before the change, so that the old and the new mounts can be compared (see request_remount.go). The
// old mounts come from the service's instances or, if it has none, from the history that is stored on the volumes. An entry of that history (plan.Build)
// records the image and the mounts with which a service last ran.

// findRemounts returns the changed mounts that could cut a service off from its data. It also warns about volumes that are now mounted at a different path.
// It compares nothing if the change returns to a restore point, or if an image, and with it the list of its VOLUMEs, could not be read.
func (f facts) findRemounts(wants []plan.Request) (all []remount, warnings app.Warnings) {
	if f.change.usesRestorePoint() || len(f.imageErrors) > 0 {
		return nil, nil
	}

	for _, s := range f.change.remainingServices() {
		at := slices.IndexFunc(wants, func(want plan.Request) bool { return want.App.Name == s.Want.App.Name })
		for _, e := range f.mountEditsOf(s, wants[at], wants) {
			all = append(all, e.remounts()...)
			for _, mount := range e.mountsAtNewPath() {
				if f.services[s.Name].database.upgrade != nil { // a major upgrade moves the data itself
					continue
				}
				warnings.Addf("Data changes its path", "service %s no longer finds the files of %s at %s. They are kept, but it may start without them. "+
					"Configure it for the new path.", s.Name, mount, mount.volume.Path)
			}
		}
	}
	return all, warnings
}

// mountEditsOf returns the old and new mounts of the service, once for each previous replica or predecessor whose data it takes over. want is the request
// for s, and wants holds the requests for all services.
func (f facts) mountEditsOf(s ServiceChange, want plan.Request, wants []plan.Request) (all []mountEdit) {
	var keys []string
	for _, r := range want.ReplicaList() {
		keys = append(keys, r.Key)
	}
	if len(keys) == 0 {
		return nil
	}

	e := mountEdit{
		service: s.Name, replica: keys[0], newApp: withReplicaVolumes(want.App, keys[0]), newImageVolumes: f.images[s.Name].Volumes,
		startEmpty: f.builder.Overrides[s.Name].StartEmpty, changesMajorVersion: f.services[s.Name].database.changesMajorVersion,
	}

	// Without a record (the configuration stored on its instances), the service may start on the data of an earlier service.
	now := f.deployed.services[want.App.Name]
	if now == nil || now.record == nil {
		for _, last := range f.predecessors(s) {
			e.oldApp = f.mountedBy(last, s.Name, wants)
			e.replica = replicaKeyOf(last, want.App, keys)
			e.newApp = withReplicaVolumes(want.App, e.replica)
			e.changesMajorVersion = f.services[s.Name].database.changesMajorVersion ||
				(last.Service == s.Name && f.deployed.changesMajorVersion(e.oldApp, f.images[s.Name]))
			all = append(all, e)
		}
		return all
	}

	e.oldInstances = now.Observed
	e.oldImageVolumes = now.ImageInfo.Volumes
	before := now.record.Config.load().App

	// If a replica continues to exist with the same kind of volumes, it is enough to compare that one.
	survivor := slices.IndexFunc(keys, func(key string) bool { return now.Observed.Replicas[key] != nil })
	if survivor >= 0 && hasPerReplicaVolumes(before) == hasPerReplicaVolumes(want.App) {
		e.replica = keys[survivor]
		e.oldApp = withReplicaVolumes(before, e.replica)
		e.newApp = withReplicaVolumes(want.App, e.replica)
		return []mountEdit{e}
	}

	// Otherwise, compare each old replica with the first new one. Without per-replica volumes, all old replicas have the same mounts.
	for _, key := range now.Observed.Keys() {
		e.oldApp = withReplicaVolumes(before, key)
		all = append(all, e)
		if !hasPerReplicaVolumes(before) {
			break
		}
	}
	return all
}

// isPerReplica reports whether each replica has its own copy of the volume. That is the case for the VOLUMEs of the image in a service with several replicas.
func isPerReplica(v renderer.Volume) bool { return v.Common == nil && v.Existing == "" }

func hasPerReplicaVolumes(a renderer.App) bool { return slices.ContainsFunc(a.Volumes, isPerReplica) }

// withReplicaVolumes returns a copy of the App in which the per-replica volumes of the given replica are described like volumes of the stack, so that both
// kinds can be compared. Their Owner is the App instead of the stack.
func withReplicaVolumes(a renderer.App, replica string) renderer.App {
	a.Volumes = slices.Clone(a.Volumes)
	for n, v := range a.Volumes {
		if isPerReplica(v) {
			a.Volumes[n].Common = ownedBy(a.Name, app.VolumeName(a.Name, replica, v.Name, false /* shared */))
		}
	}
	return a
}

// ownedBy returns the CommonVolume with the given owner and Incus name.
func ownedBy(owner, name string) *renderer.CommonVolume {
	return &renderer.CommonVolume{Owner: owner, Key: strings.TrimPrefix(name, owner+"-")}
}

// replicaKeyOf returns the key of the replica whose per-replica volumes appear in the history entry last, or else the first key.
func replicaKeyOf(last plan.Build, a renderer.App, keys []string) string {
	for _, key := range keys {
		for _, v := range a.Volumes {
			if last.Mounts[v.Path] == app.VolumeName(a.Name, key, v.Name, false /* shared */) {
				return key
			}
		}
	}
	return keys[0]
}

// predecessors returns the history entries whose data a service without instances may take over. That is the service's own entry if there is one.
// Otherwise the service may have been renamed, so it is the entries of vanished services with the same image repository.
func (f facts) predecessors(s ServiceChange) (all []plan.Build) {
	if own, known := f.deployed.dataHistory.History.OwnBuild(s.Name); known {
		return []plan.Build{own}
	}
	for _, last := range f.deployed.dataHistory.History.Builds {
		stillExists := slices.ContainsFunc(f.change.Services, func(other ServiceChange) bool { return !other.Removed() && other.Name == last.Service })
		if !stillExists && !last.Removed && repositoryOf(last.Image) == repositoryOf(s.Want.App.Image) {
			all = append(all, last)
		}
	}
	return all
}

// repositoryOf returns the name of an image without its tag and its digest.
func repositoryOf(image string) string {
	name, _, _ := strings.Cut(image, "@")
	folder, last := path.Split(name)
	last, _, _ = strings.Cut(last, ":")
	return folder + last
}

// mountedBy returns an App with the mounts that are recorded in last, an entry of the history. It leaves out the volumes that no longer exist, and those
// that a service other than successor mounts after the change.
func (f facts) mountedBy(last plan.Build, successor string, wants []plan.Request) (a renderer.App) {
	for _, at := range slices.Sorted(maps.Keys(last.Mounts)) {
		name, subpath, hasSubpath := strings.Cut(last.Mounts[at], "/") // "VOLUME" or "VOLUME/SUBPATH"
		stored, exists := f.deployed.findVolume(name)
		if !exists || isMountedByOther(wants, name, successor) {
			continue
		}

		v := renderer.Volume{Name: name, Path: at, Common: ownedBy(stored.Identity().Owner(), name)}
		if hasSubpath {
			v.Subpath = "/" + subpath
		}
		a.Volumes = append(a.Volumes, v)
	}
	return f.withSharedMountsOf(last, a, wants)
}

// isMountedByOther reports whether a service other than the given one mounts the named volume after the change.
func isMountedByOther(wants []plan.Request, name, service string) bool {
	return slices.ContainsFunc(wants, func(want plan.Request) bool {
		mounts := slices.ContainsFunc(mountsOf(want.App), func(mount location) bool { return mount.storageName() == name })
		return mounts && len(want.ReplicaList()) > 0 && want.App.Config[app.KeyService] != service
	})
}
