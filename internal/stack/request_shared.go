package stack

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file finds the volumes that move into shared storage, out of it, or to another folder in it. It identifies volumes by their keys, because the
// same change may also alter the services that mount them.
//
// Shared storage is storage that all nodes can reach, in which each volume is a folder named after its key. A local volume is an Incus volume named
// STACK-KEY. A remount is a path in a container whose storage changes, from one location to another.

// sharedFoldersIn returns where each volume was last used, keyed by volume key. The value is a folder in shared storage, or "" for a local volume.
// local holds the names of the stack's existing Incus volumes.
func sharedFoldersIn(stack string, local []string, history plan.History, now Services) map[string]string {
	folders := map[string]string{}
	recordUse := func(local, shared []string) {
		for _, source := range local {
			name, _, _ := strings.Cut(source, "/") // drop the subpath
			folders[strings.TrimPrefix(name, stack+"-")] = ""
		}
		for _, folder := range shared {
			folders[path.Base(folder)] = folder
		}
	}

	// The history is stored with the data, and has an entry (Build) with the last mounts of each service, including removed services.
	// Later calls override earlier ones, so the sources go from the weakest evidence to the strongest:
	//  1. all folders in shared storage that the history lists
	//  2. the local volumes that exist
	//  3. the folders that any service last mounted, even a removed one
	//  4. the last mounts of the services that were not removed
	//  5. the mounts of the services that exist now
	recordUse(nil, history.SharedPaths())
	recordUse(local, nil)
	for _, b := range history.Builds {
		recordUse(nil, launcher.Options{SharedVolumes: b.Shared}.SharedFolders())
	}
	for _, b := range history.Builds {
		if !b.Removed {
			recordUse(slices.Collect(maps.Values(b.Mounts)), launcher.Options{SharedVolumes: b.Shared}.SharedFolders())
		}
	}
	for _, s := range now.Sorted() {
		recordUse(s.Volumes, s.SharedFolders)
	}
	return folders
}

// lastSharedFolders returns the result of sharedFoldersIn for the stack.
func (f facts) lastSharedFolders() map[string]string {
	return sharedFoldersIn(f.builder.Input.Name, slices.Collect(maps.Keys(f.deployed.volumes)), f.deployed.dataHistory.History, f.deployed.services)
}

// sharedPath returns the full path of a location in shared storage, including the NFS export if there is one.
func (l location) sharedPath() string { return path.Join(l.networkShare, l.folder) }

// sharedLocation is the inverse of location.sharedPath.
func sharedLocation(source string) location {
	if _, isNFS := launcher.NFSShareOf(source); isNFS {
		return location{networkShare: source, folder: "/", inSharedStorage: true}
	}
	return location{folder: source, inSharedStorage: true}
}

// storageChanges returns a remount for each volume of the App that was last used in a different place. last is the result of sharedFoldersIn.
func storageChanges(a renderer.App, last map[string]string) (all []remount) {
	add := func(at string, from location) {
		to, _ := locationOf(a, at)
		all = append(all, remount{service: a.Config[app.KeyService], mountPath: at, from: from, to: to})
	}

	for _, v := range a.Volumes {
		if v.Common != nil && last[v.Common.Key] != "" { // from shared storage to a local volume
			add(v.Path, sharedLocation(last[v.Common.Key]+v.Subpath))
		}
	}
	for _, v := range a.Container.Options.SharedVolumes {
		switch folder, wasUsed := last[v.Key()]; {
		case !wasUsed, folder == v.Folder: // a new volume, or the same folder as before
		case folder != "": // from another folder in shared storage
			add(v.Path, sharedLocation(folder+v.Subpath))
		default: // from a local volume
			local := renderer.Volume{Name: v.Key(), Common: &renderer.CommonVolume{Owner: a.Owner, Key: v.Key()}}
			add(v.Path, location{volume: local, folder: path.Join("/", v.Subpath)})
		}
	}
	return all
}

// withStorageChanges appends the remounts from storageChanges to the list, except for paths that it already covers or that may start empty.
func (f facts) withStorageChanges(all []remount, wants []plan.Request) []remount {
	if f.change.isRestoredFromBackup || len(f.imageErrors) > 0 { // after a restore, package recovery has checked the backup
		return all
	}

	last := f.lastSharedFolders()
	for _, want := range slices.DeleteFunc(slices.Clone(wants), isRemovedOrStopped) {
		for _, m := range storageChanges(want.App, last) {
			isKnown := slices.ContainsFunc(all, func(other remount) bool { return other.service == m.service && other.mountPath == m.mountPath })
			_, exists := f.deployed.volumes[m.to.storageName()]
			isRestoredLocally := exists && f.change.usesRestorePoint() // the restore point puts the data back into the local volume
			if !isKnown && !isRestoredLocally && !slices.Contains(f.builder.Overrides[m.service].StartEmpty, m.mountPath) {
				all = append(all, m)
			}
		}
	}
	return all
}

// withSharedMountsOf returns the App with the volumes in shared storage that the history entry last mounted, in place of its devices. It leaves out a
// volume that any service still mounts after the change, or that was used in another place since. After a restore from a backup, it leaves out all.
func (f facts) withSharedMountsOf(last plan.Build, a renderer.App, wants []plan.Request) renderer.App {
	a.Devices = map[string]map[string]string{}
	a.HostPaths = map[string]renderer.HostPath{}
	for _, v := range last.Shared {
		isMounted := slices.ContainsFunc(wants, func(want plan.Request) bool {
			return !isRemovedOrStopped(want) && slices.Contains(want.App.Container.Options.SharedFolders(), v.Folder)
		})
		if !isMounted && !f.change.isRestoredFromBackup && f.lastSharedFolders()[v.Key()] == v.Folder {
			compose.MountShared(&a, v.Path, v)
		}
	}
	return a
}

// keyLeftShared is the tag on a local volume that has replaced a folder in shared storage. Its value is that folder, whose data is stale from then on.
const keyLeftShared = app.TagPrefix + "left-shared"

// staleSharedFolders returns the value of keyLeftShared for each volume that moves out of shared storage, keyed by volume name.
func (f facts) staleSharedFolders() map[string]string {
	all := map[string]string{}
	last := f.lastSharedFolders()
	for name, key := range f.composeKeys {
		if folder := last[f.builder.sharedFolderName(key)]; folder != "" && !f.builder.storageChoices[key].isShared {
			all[name] = folder
		}
	}
	return all
}

// isRemovedOrStopped reports whether the request removes its service, or keeps it stopped with its previous mounts.
func isRemovedOrStopped(want plan.Request) bool { return want.Stopped || len(want.ReplicaList()) == 0 }
