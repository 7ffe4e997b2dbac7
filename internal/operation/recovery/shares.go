package recovery

import (
	"cmp"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file handles two kinds of storage that a backup treats as folders: the network shares that services mount, and a stack's shared storage (the
// argument shared_storage), which has a subfolder for each volume, named after the volume's key in the Compose file.

// mountSources returns what an agent needs to mount the group's folders: the scope of the backup, and the network shares with their credentials.
func (j *Job) mountSources() backup.Sources {
	s := backup.Sources{Scope: j.Scope}
	for _, want := range j.Wants {
		for _, share := range want.App.Container.Options.Shares {
			share.Options = want.App.Reveal(share.Options...) // replace the placeholders of secrets with their values
			s.Shares = append(s.Shares, share)
		}
	}
	return s
}

// shareNames returns the sorted names of the group's network shares, in the form that the user writes.
func (j *Job) shareNames() (names []string) {
	for _, share := range j.mountSources().Shares {
		names = append(names, share.String())
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// backedUpShares returns the names of the network shares that the backup covers completely or in part.
func (j *Job) backedUpShares() []string {
	return slices.DeleteFunc(j.shareNames(), func(name string) bool { return !j.HasShare(name) })
}

// sharedVolumeKeys returns the keys of the volumes that are in shared storage.
func (j *Job) sharedVolumeKeys() (keys []string) {
	for _, want := range j.Wants {
		for _, v := range want.App.Container.Options.SharedVolumes {
			keys = append(keys, v.Key())
		}
	}
	return keys
}

// sharedFolderOf returns the stack's folder in shared storage (app.Scope.SharedFolder), given its instances. It also looks at their mounts, because the
// instances may not have a backup policy yet.
func sharedFolderOf(instances []incus.Instance) (shared string) {
	for _, raw := range instances {
		shared = cmp.Or(app.BackupOf(raw.Config).SharedFolder, shared)
		for _, folder := range launcher.SharedFoldersOf(raw.Config) {
			shared = cmp.Or(shared, path.Dir(folder)) // folder is the subfolder of one volume
		}
	}
	return shared
}

// checkStorageMatches rejects a backup whose data would not reach a volume, because the volume has moved into or out of shared storage, or has another
// key there. missing lists the local volumes to restore, and shared lists the keys of the volumes to restore in shared storage.
func checkStorageMatches(opened *openedBackup, missing []desiredVolume, shared []string) error {
	const advice = "Restore it with the shared_storage and the placement of that time, and change them afterwards"
	// The volume has moved out of shared storage. folder.Volumes lists the keys of the volumes that were there at the time of the backup.
	for _, folder := range opened.Folders {
		for _, desired := range missing {
			if slices.Contains(folder.Volumes, desired.key()) {
				return validationError("%s has volume %s in shared storage, so the local one would start empty. %s", opened, desired.key(), advice)
			}
		}
	}

	// A key has disappeared and another has appeared, so the volume may have been renamed.
	for _, folder := range opened.Folders {
		unused := slices.IndexFunc(folder.Volumes, func(key string) bool { return !slices.Contains(shared, key) })
		lacking := slices.IndexFunc(shared, func(key string) bool { return !slices.Contains(folder.Volumes, key) })
		if unused >= 0 && lacking >= 0 {
			return validationError("%s has the shared volume %s, which no service mounts, and lacks %s, which would start empty. "+
				"Restore it with the keys of that time, and change them afterwards", opened, folder.Volumes[unused], shared[lacking])
		}
	}

	// The volume has moved into shared storage.
	for _, v := range opened.Volumes {
		if key := v.Config[app.KeyVolume]; !v.Unused && slices.Contains(shared, key) {
			return validationError("%s has %s as a local volume, so the one in shared storage would start empty. %s", opened, key, advice)
		}
	}
	return nil
}
