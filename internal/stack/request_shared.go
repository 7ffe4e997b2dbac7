package stack

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file finds the volumes that enter, leave or change shared storage. It goes by their keys, because the same edit may change their services.

// homesIn returns where each volume has last been used, by its key: in a folder of shared storage, or "" for a local one.
func homesIn(stack string, local []string, history plan.History, now Services) map[string]string {
	homes := map[string]string{}
	note := func(local, shared []string) {
		for _, source := range local {
			name, _, _ := strings.Cut(source, "/")
			homes[strings.TrimPrefix(name, stack+"-")] = ""
		}
		for _, folder := range shared {
			homes[path.Base(folder)] = folder
		}
	}

	note(local, nil)
	for _, b := range history.Builds {
		note(nil, launcher.Options{Shared: b.Shared}.SharedFolders())
	}
	for _, b := range history.Builds {
		if !b.Removed {
			note(slices.Collect(maps.Values(b.Mounts)), launcher.Options{Shared: b.Shared}.SharedFolders())
		}
	}
	for _, s := range now.Sorted() {
		note(s.Volumes, s.Shared)
	}
	return homes
}

func (f facts) lastHomes() map[string]string {
	return homesIn(f.Input.Name, slices.Collect(maps.Keys(f.volumes)), f.past.History, f.now)
}

// source returns the name of a place in shared storage.
func (p place) source() string { return path.Join(p.share, p.folder) }

func sharedPlace(source string) place {
	if _, isNFS := launcher.Export(source); isNFS {
		return place{share: source, folder: "/", shared: true}
	}
	return place{folder: source, shared: true}
}

// rehomed returns a remount for each volume of an App that has last been used elsewhere.
func rehomed(a renderer.App, last map[string]string) (all []remount) {
	add := func(at string, from place) {
		to, _ := placeOf(a, at)
		all = append(all, remount{service: a.Config[app.KeyService], at: at, from: from, to: to})
	}

	for _, v := range a.Volumes {
		if v.Common != nil && last[v.Common.Key] != "" {
			add(v.Path, sharedPlace(last[v.Common.Key]+v.Subpath))
		}
	}
	for _, v := range a.Container.Options.Shared {
		switch folder, wasUsed := last[v.Key()]; {
		case !wasUsed, folder == v.Folder:
		case folder != "":
			add(v.Path, sharedPlace(folder+v.Subpath))
		default:
			local := renderer.Volume{Name: v.Key(), Common: &renderer.CommonVolume{Owner: a.Owner, Key: v.Key()}}
			add(v.Path, place{volume: local, folder: path.Join("/", v.Subpath)})
		}
	}
	return all
}

// withRehomed adds those remounts to the ones that the paths of the services show.
func (f facts) withRehomed(all []remount, wants []plan.Request) []remount {
	if f.change.isRestored || len(f.unread) > 0 { // package recovery has checked the backup
		return all
	}

	last := f.lastHomes()
	for _, want := range slices.DeleteFunc(slices.Clone(wants), isIdle) {
		for _, m := range rehomed(want.App, last) {
			isKnown := slices.ContainsFunc(all, func(other remount) bool { return other.service == m.service && other.at == m.at })
			_, exists := f.volumes[m.to.holder()]
			returns := exists && f.change.restores()
			if !isKnown && !returns && !slices.Contains(f.Overrides[m.service].StartEmpty, m.at) {
				all = append(all, m)
			}
		}
	}
	return all
}

// withSharedOf is mountedBy for the volumes in shared storage. It leaves out those that any service still gets.
func (f facts) withSharedOf(last plan.Build, a renderer.App, wants []plan.Request) renderer.App {
	a.Devices = map[string]map[string]string{}
	a.HostPaths = map[string]renderer.HostPath{}
	for _, v := range last.Shared {
		isMounted := slices.ContainsFunc(wants, func(want plan.Request) bool {
			return !isIdle(want) && slices.Contains(want.App.Container.Options.SharedFolders(), v.Folder)
		})
		if !isMounted && !f.change.isRestored && f.lastHomes()[v.Key()] == v.Folder {
			compose.MountShared(&a, v.Path, v)
		}
	}
	return a
}

// keyLeftShared is the tag of a local volume that has taken the place of one in shared storage. It has that folder, which is stale from then on.
const keyLeftShared = app.TagPrefix + "left-shared"

// leftShared returns keyLeftShared for the volumes that become local, by their names.
func (f facts) leftShared() map[string]string {
	all := map[string]string{}
	last := f.lastHomes()
	for name, key := range f.written {
		if last[key] != "" && !f.homes[key].shared {
			all[name] = last[key]
		}
	}
	return all
}

// isIdle reports whether a service is removed, or stays stopped with its former mounts.
func isIdle(want plan.Request) bool { return want.Stopped || len(want.ReplicaList()) == 0 }

// planShared returns deploy.Stack.Shared.
func (f facts) planShared(wants []plan.Request) deploy.Shared {
	if f.sharedFolder() == "" {
		return deploy.Shared{}
	}

	shared := deploy.Shared{Export: f.SharedStorage}
	for _, n := range f.cluster.Nodes {
		isUsed := !slices.Contains(f.Drained, n.Name) || len(f.placed.ServicesOn(n.Name)) > 0
		if n.Online() && isUsed {
			shared.Nodes = append(shared.Nodes, n.Name)
		}
	}

	fresh, used := f.sharedSources(wants)
	arrives := func(s ServiceChange) bool {
		return len(s.Want.App.Container.Options.Shared) > 0 && (s.Plan.Has(plan.Create) || s.leavesNode())
	}
	if len(fresh) > 0 || f.change.prior == nil || slices.ContainsFunc(f.change.Services, arrives) {
		shared.New = slices.Compact(slices.Sorted(slices.Values(fresh)))
		shared.Used = slices.Compact(slices.Sorted(slices.Values(used)))
	}
	return shared
}

// sharedSources returns the folders that the services need: those that may be missing, and those that have had data.
func (f facts) sharedSources(wants []plan.Request) (fresh, used []string) {
	var present []string
	for _, s := range f.now {
		config, _ := s.Config()
		present = append(present, each(config.App.Container.Options.Shared, launcher.SharedVolume.Source)...)
	}

	last := f.lastHomes()
	startsOver := f.now.Empty() && (f.RestoresBackup || f.StartsEmpty)
	for _, want := range slices.DeleteFunc(slices.Clone(wants), isIdle) {
		for _, v := range want.App.Container.Options.Shared {
			if last[v.Key()] == v.Folder && !startsOver {
				used = append(used, v.Folder)
			} else {
				fresh = append(fresh, v.Folder)
			}
			if v.Subpath != "" && !slices.Contains(present, v.Source()) {
				fresh = append(fresh, v.Source())
			}
		}
	}
	return fresh, used
}
