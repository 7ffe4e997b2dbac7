package stack

import (
	"maps"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file names the data that stays on the server, although no service mounts it any more.

// leftFolderNotices names the folders whose data no service gets any more.
func leftFolderNotices(before deployed, services []ServiceChange, imports []deploy.Import) (warnings app.Warnings) {
	left := map[string]bool{}
	for _, folder := range before.writtenFolders() {
		left[folder] = true
	}
	var used []string
	for _, i := range imports {
		used = append(used, path.Clean(i.From))
	}
	for _, s := range services {
		for _, top := range mountsOf(s.Want.App) {
			if top.onServer() {
				used = append(used, top.folder)
			}
		}
	}
	for _, folder := range slices.Sorted(maps.Keys(left)) {
		if !slices.ContainsFunc(used, func(other string) bool { return app.Within(folder, other) }) {
			warnings.Addf("Folder is no longer mounted",
				"no service mounts %s any more. Its files stay on the server, and the stack doesn't get them.", folder)
		}
	}
	return warnings
}

// leftReplicaNotices names the own volumes of the replicas that are removed. Change.Notices has the common volumes.
func leftReplicaNotices(before deployed, services []ServiceChange) (warnings app.Warnings) {
	for _, s := range services {
		var names []string
		for _, have := range before.past.Volumes {
			key := have.Config[app.KeyReplica]
			if have.Config[app.KeyApp] == s.Want.App.Name && key != "" && before.losesReplica(s, key) {
				names = append(names, have.Name)
			}
		}
		if len(names) > 0 {
			warnings.Addf(volume.Kept, "service %s loses the replicas with the volumes %s. "+
				"These are kept with their data, which no other replica gets.", s.Name, inventory.Joined(names))
		}
	}
	return warnings
}

// losesReplica reports whether a change leaves out a replica that has volumes. Its instance may be gone already, as after an interrupted destroy.
func (p deployed) losesReplica(s ServiceChange, key string) bool {
	isIt := func(replica app.Replica) bool { return replica.Key == key }
	if slices.ContainsFunc(s.Want.ReplicaList(), isIt) {
		return false
	}

	now := p.now[s.Want.App.Name]
	if now == nil || now.Seen.First() == nil {
		return true
	}
	former, _ := now.Config()
	return now.Seen.Replicas[key] != nil || slices.ContainsFunc(former.ReplicaList(), isIt)
}

const unusedData = "Existing data is not used"

// leftVolumeNotices names the volumes of an earlier stack that a new one doesn't mount. A restore names its own.
func (f facts) leftVolumeNotices() (warnings app.Warnings) {
	if f.change.prior != nil || f.change.isRestored || len(f.unread) > 0 {
		return nil
	}

	left := maps.Clone(f.deployed.volumes)
	maps.DeleteFunc(left, func(name string, _ volume.Stored) bool { return f.written[name] != "" })
	if len(left) > 0 {
		warnings.Addf(unusedData, "an earlier stack of this name has left the volumes %s, which no service mounts. "+
			"Mount them, or delete them if you don't need their data.", inventory.Joined(slices.Sorted(maps.Keys(left))))
	}
	return warnings
}
