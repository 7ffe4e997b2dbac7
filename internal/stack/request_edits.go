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

// This file finds out what each service has mounted before a change. Its instances tell, or else the history of the volumes.

// findRemounts returns the remounts that could leave data behind.
func (f facts) findRemounts(wants []plan.Request) (all []remount, warnings app.Warnings) {
	if f.change.restores() || len(f.unread) > 0 {
		return nil, nil
	}

	for _, s := range f.change.staying() {
		at := slices.IndexFunc(wants, func(want plan.Request) bool { return want.App.Name == s.Want.App.Name })
		for _, e := range f.editsOf(s, wants[at], wants) {
			all = append(all, e.remounts()...)
			for _, top := range e.shifted() {
				if f.services[s.Name].database.upgrade != nil { // that moves the data along
					continue
				}
				warnings.Addf("Data changes its path", "service %s no longer finds the files of %s at %s. They are kept, but it may start without them. "+
					"Configure it for the new path.", s.Name, top, top.volume.Path)
			}
		}
	}
	return all, warnings
}

// editsOf returns an edit for each replica whose data a service takes over.
func (f facts) editsOf(s ServiceChange, want plan.Request, wants []plan.Request) (all []edit) {
	var keys []string
	for _, r := range want.ReplicaList() {
		keys = append(keys, r.Key)
	}
	if len(keys) == 0 {
		return nil
	}
	e := edit{
		service: s.Name, replica: keys[0], now: withVolumesOf(want.App, keys[0]), declaredNow: f.images[s.Name].Volumes,
		startEmpty: f.resolved.Overrides[s.Name].StartEmpty, newMajor: f.services[s.Name].database.newMajor,
	}

	now := f.deployed.now[want.App.Name]
	if now == nil || now.record == nil {
		for _, last := range f.predecessors(s) {
			e.before = f.mountedBy(last, s.Name, wants)
			e.replica = keyIn(last, want.App, keys)
			e.now = withVolumesOf(want.App, e.replica)
			e.newMajor = f.services[s.Name].database.newMajor || (last.Service == s.Name && f.deployed.leavesMajor(e.before, f.images[s.Name]))
			all = append(all, e)
		}
		return all
	}

	e.old = now.Seen
	e.declaredBefore = now.Facts.Volumes
	before := now.record.Config.load().App
	stays := slices.IndexFunc(keys, func(key string) bool { return now.Seen.Replicas[key] != nil })
	if stays >= 0 && hasOwnVolumes(before) == hasOwnVolumes(want.App) {
		e.replica = keys[stays]
		e.before = withVolumesOf(before, e.replica)
		e.now = withVolumesOf(want.App, e.replica)
		return []edit{e}
	}
	for _, key := range now.Seen.Keys() {
		e.before = withVolumesOf(before, key)
		all = append(all, e)
		if !hasOwnVolumes(before) {
			break
		}
	}
	return all
}

// isOwn reports whether each replica has its own copy of a volume. That is a VOLUME of the image, if the service has several replicas.
func isOwn(v renderer.Volume) bool { return v.Common == nil && v.Existing == "" }

func hasOwnVolumes(a renderer.App) bool { return slices.ContainsFunc(a.Volumes, isOwn) }

// withVolumesOf returns an App in which the own volumes of one replica have their names, like common ones. Their Owner is the App.
func withVolumesOf(a renderer.App, replica string) renderer.App {
	a.Volumes = slices.Clone(a.Volumes)
	for n, v := range a.Volumes {
		if isOwn(v) {
			a.Volumes[n].Common = ownedBy(a.Name, app.VolumeName(a.Name, replica, v.Name, false))
		}
	}
	return a
}

func ownedBy(owner, name string) *renderer.CommonVolume {
	return &renderer.CommonVolume{Owner: owner, Key: strings.TrimPrefix(name, owner+"-")}
}

// keyIn returns the replica whose own volumes a build has had, or else the first one.
func keyIn(last plan.Build, a renderer.App, keys []string) string {
	for _, key := range keys {
		for _, v := range a.Volumes {
			if last.Mounts[v.Path] == app.VolumeName(a.Name, key, v.Name, false) {
				return key
			}
		}
	}
	return keys[0]
}

// predecessors returns what has run in place of a service without instances: the service itself, or those that it may be the new name of.
func (f facts) predecessors(s ServiceChange) (all []plan.Build) {
	if own, known := f.deployed.past.History.OwnBuild(s.Name); known {
		return []plan.Build{own}
	}
	for _, last := range f.deployed.past.History.Builds {
		stays := slices.ContainsFunc(f.change.Services, func(other ServiceChange) bool { return !other.Removed() && other.Name == last.Service })
		if !stays && !last.Removed && repositoryOf(last.Image) == repositoryOf(s.Want.App.Image) {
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

// mountedBy returns an App with the volumes of a build that still exist. It leaves out those that another service than heir gets.
func (f facts) mountedBy(last plan.Build, heir string, wants []plan.Request) (a renderer.App) {
	for _, at := range slices.Sorted(maps.Keys(last.Mounts)) {
		name, part, isPart := strings.Cut(last.Mounts[at], "/")
		have, exists := f.deployed.stored(name)
		if !exists || goesToAnother(wants, name, heir) {
			continue
		}

		v := renderer.Volume{Name: name, Path: at, Common: ownedBy(have.Identity().Holder(), name)}
		if isPart {
			v.Subpath = "/" + part
		}
		a.Volumes = append(a.Volumes, v)
	}
	return f.withSharedOf(last, a, wants)
}

func goesToAnother(wants []plan.Request, name, service string) bool {
	return slices.ContainsFunc(wants, func(want plan.Request) bool {
		mounts := slices.ContainsFunc(mountsOf(want.App), func(top location) bool { return top.holder() == name })
		return mounts && len(want.ReplicaList()) > 0 && want.App.Config[app.KeyService] != service
	})
}
