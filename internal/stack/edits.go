package stack

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file finds out what each service has mounted before a change. Its instances tell, or else the history of the volumes.

// findRemounts returns the remounts that could leave data behind.
func (w *Work) findRemounts() (all []remount) {
	if w.change.restores() || len(w.Unread) > 0 {
		return nil
	}
	for _, s := range w.change.Services {
		at := slices.IndexFunc(w.Deployment.Services, func(want plan.Request) bool { return want.App.Name == s.Want.App.Name })
		if s.Removed() || at < 0 {
			continue
		}
		for _, e := range w.editsOf(s, w.Deployment.Services[at]) {
			all = append(all, e.remounts()...)
			for _, top := range e.shifted() {
				if w.upgradesService(s.Name) { // that moves the data along
					continue
				}
				w.Warnings.Addf("Data changes its path", "service %s no longer finds the files of %s at %s. They are kept, but it may start without them. "+
					"Configure it for the new path.", s.Name, top, top.volume.Path)
			}
		}
	}
	return all
}

// editsOf returns an edit for each replica whose data a service takes over.
func (w *Work) editsOf(s ServiceChange, want plan.Request) (all []edit) {
	var keys []string
	for _, r := range want.ReplicaList() {
		keys = append(keys, r.Key)
	}
	if len(keys) == 0 {
		return nil
	}
	e := edit{
		service: s.Name, replica: keys[0], now: withVolumesOf(want.App, keys[0]), declaredNow: w.facts[s.Name].Volumes,
		startEmpty: w.Overrides[s.Name].StartEmpty, newMajor: w.majors[s.Name],
	}

	now := w.now[want.App.Name]
	if now == nil || now.record == nil {
		for _, last := range w.predecessors(s) {
			e.before = w.mountedBy(last, s.Name)
			e.replica = keyIn(last, want.App, keys)
			e.now = withVolumesOf(want.App, e.replica)
			e.newMajor = w.majors[s.Name] || (last.Service == s.Name && w.leavesMajor(e.before, w.facts[s.Name]))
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
func (w *Work) predecessors(s ServiceChange) (all []plan.Build) {
	if own, known := w.past.History.Of(s.Name); known {
		return []plan.Build{own}
	}
	for _, last := range w.past.History.Builds {
		stays := slices.ContainsFunc(w.change.Services, func(other ServiceChange) bool { return !other.Removed() && other.Name == last.Service })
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
func (w *Work) mountedBy(last plan.Build, heir string) (a renderer.App) {
	for _, at := range slices.Sorted(maps.Keys(last.Mounts)) {
		name, part, isPart := strings.Cut(last.Mounts[at], "/")
		have, exists := w.stored(name)
		if !exists || w.goesToAnother(name, heir) {
			continue
		}

		v := renderer.Volume{Name: name, Path: at, Common: ownedBy(have.Identity().Holder(), name)}
		if isPart {
			v.Subpath = "/" + part
		}
		a.Volumes = append(a.Volumes, v)
	}
	return a
}

func (w *Work) goesToAnother(name, service string) bool {
	return slices.ContainsFunc(w.Deployment.Services, func(want plan.Request) bool {
		mounts := slices.ContainsFunc(mountsOf(want.App), func(top place) bool { return top.holder() == name })
		return mounts && len(want.ReplicaList()) > 0 && want.App.Config[app.KeyService] != service
	})
}

// stored returns a volume of the stack, or the own volume of a replica.
func (w *Work) stored(name string) (volume.Stored, bool) {
	if have, exists := w.volumes[name]; exists {
		return have, true
	}
	if at := slices.IndexFunc(w.past.Volumes, func(v volume.Stored) bool { return v.Name == name }); at >= 0 {
		return w.past.Volumes[at], true
	}
	return volume.Stored{}, false
}

// warnOfLeftReplicas names the own volumes of the replicas that are removed. Change.Notices has the common volumes.
func (w *Work) warnOfLeftReplicas() {
	for _, s := range w.change.Services {
		var names []string
		for _, have := range w.past.Volumes {
			key := have.Config[app.KeyReplica]
			if have.Config[app.KeyApp] == s.Want.App.Name && key != "" && w.losesReplica(s, key) {
				names = append(names, have.Name)
			}
		}
		if len(names) > 0 {
			w.Warnings.Addf(volume.Kept, "service %s loses the replicas with the volumes %s. These are kept with their data, which no other replica gets.",
				s.Name, inventory.Joined(names))
		}
	}
}

// losesReplica reports whether a change leaves out a replica that has volumes. Its instance may be gone already, as after an interrupted destroy.
func (w *Work) losesReplica(s ServiceChange, key string) bool {
	isIt := func(replica app.Replica) bool { return replica.Key == key }
	if slices.ContainsFunc(s.Want.ReplicaList(), isIt) {
		return false
	}

	now := w.now[s.Want.App.Name]
	if now == nil || now.Seen.First() == nil {
		return true
	}
	former, _ := now.Config()
	return now.Seen.Replicas[key] != nil || slices.ContainsFunc(former.ReplicaList(), isIt)
}

// warnOfLeftVolumes names the volumes of an earlier stack that a new one doesn't mount. A restore names its own.
func (w *Work) warnOfLeftVolumes() {
	if w.change.prior != nil || w.change.isRestored || len(w.Unread) > 0 {
		return
	}

	left := maps.Clone(w.volumes)
	maps.DeleteFunc(left, func(name string, _ volume.Stored) bool { return w.written[name] != "" })
	if len(left) > 0 {
		w.Warnings.Addf("Existing data is not used", "an earlier stack of this name has left the volumes %s, which no service mounts. "+
			"Mount them, or delete them if you don't need their data.", inventory.Joined(slices.Sorted(maps.Keys(left))))
	}
}
