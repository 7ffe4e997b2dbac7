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

// This file warns about data that stays on the server although no service mounts it after the change.

// unmountedFolderWarnings warns about each server folder that a service can currently write to, and that the change neither mounts nor imports.
func unmountedFolderWarnings(before deployed, services []ServiceChange, imports []deploy.Import) (warnings app.Warnings) {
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

// removedReplicaWarnings warns about the per-replica volumes of the replicas that the change removes. Change.AllWarnings covers the volumes that belong
// to the whole stack.
func removedReplicaWarnings(before deployed, services []ServiceChange) (warnings app.Warnings) {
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

// losesReplica reports whether the change removes the replica with the given key. The replica's instance may be gone already, for example after an
// interrupted destroy.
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

const unusedDataTitle = "Existing data is not used"

// leftoverVolumeWarnings warns if a new stack does not mount volumes that an earlier stack of the same name left behind. It returns nothing after a
// restore from a backup, which reports such volumes itself.
func (f facts) leftoverVolumeWarnings() (warnings app.Warnings) {
	if f.change.prior != nil || f.change.isRestored || len(f.imageErrors) > 0 {
		return nil
	}

	left := maps.Clone(f.deployed.volumes)
	maps.DeleteFunc(left, func(name string, _ volume.Stored) bool { return f.composeKeys[name] != "" })
	if len(left) > 0 {
		warnings.Addf(unusedDataTitle, "an earlier stack of this name has left the volumes %s, which no service mounts. "+
			"Mount them, or delete them if you don't need their data.", inventory.Joined(slices.Sorted(maps.Keys(left))))
	}
	return warnings
}
