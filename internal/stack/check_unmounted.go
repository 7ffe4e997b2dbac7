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
	writable := map[string]bool{}
	for _, folder := range before.writableServerFolders() {
		writable[folder] = true
	}
	var used []string
	for _, i := range imports {
		used = append(used, path.Clean(i.From))
	}
	for _, s := range services {
		for _, mount := range mountsOf(s.Want.App) {
			if mount.isServerFolder() {
				used = append(used, mount.folder)
			}
		}
	}
	for _, folder := range slices.Sorted(maps.Keys(writable)) {
		if !slices.ContainsFunc(used, func(other string) bool { return app.PathIsWithin(folder, other) }) {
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
		for _, stored := range before.dataHistory.Volumes {
			key := stored.Config[app.KeyReplica] // empty unless the volume belongs to one replica
			if stored.Config[app.KeyApp] == s.Want.App.Name && key != "" && before.losesReplica(s, key) {
				names = append(names, stored.Name)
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
func (d deployed) losesReplica(s ServiceChange, key string) bool {
	hasKey := func(replica app.Replica) bool { return replica.Key == key }
	if slices.ContainsFunc(s.Want.ReplicaList(), hasKey) {
		return false
	}

	now := d.services[s.Want.App.Name]
	if now == nil || now.Observed.First() == nil {
		return true
	}
	former, _ := now.Config()
	return now.Observed.Replicas[key] != nil || slices.ContainsFunc(former.ReplicaList(), hasKey)
}

const unusedDataTitle = "Existing data is not used"

// leftoverVolumeWarnings warns if a new stack does not mount volumes that an earlier stack of the same name left behind. It returns nothing after a
// restore from a backup, which reports such volumes itself.
func (f facts) leftoverVolumeWarnings() (warnings app.Warnings) {
	if f.change.priorState != nil || f.change.isRestoredFromBackup || len(f.imageErrors) > 0 { // without the images, their VOLUMEs are unknown
		return nil
	}

	leftovers := maps.Clone(f.deployed.volumes)
	isMounted := func(name string, _ volume.Stored) bool { return f.composeKeys[name] != "" }
	maps.DeleteFunc(leftovers, isMounted)
	if len(leftovers) > 0 {
		warnings.Addf(unusedDataTitle, "an earlier stack of this name has left the volumes %s, which no service mounts. "+
			"Mount them, or delete them if you don't need their data.", inventory.Joined(slices.Sorted(maps.Keys(leftovers))))
	}
	return warnings
}
