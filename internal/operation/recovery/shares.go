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

// Shares and the shared storage of a stack are folders of its backup.

// sources returns the shares of the group with their logins.
func (j *Job) sources() backup.Sources {
	s := backup.Sources{Scope: j.Scope}
	for _, want := range j.Wants {
		for _, share := range want.App.Container.Options.Shares {
			share.Options = want.App.Reveal(share.Options...)
			s.Shares = append(s.Shares, share)
		}
	}
	return s
}

// shareNames returns the shares as a user writes them.
func (j *Job) shareNames() (names []string) {
	for _, share := range j.sources().Shares {
		names = append(names, share.String())
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// savedShares returns those that the backup has, or has a folder of.
func (j *Job) savedShares() []string {
	return slices.DeleteFunc(j.shareNames(), func(name string) bool { return !j.HasShare(name) })
}

// sharedKeys returns those of the volumes in shared storage.
func (j *Job) sharedKeys() (keys []string) {
	for _, want := range j.Wants {
		for _, v := range want.App.Container.Options.Shared {
			keys = append(keys, v.Key())
		}
	}
	return keys
}

// sharedFolderOf returns app.Scope.Shared for some instances, which may have no backup yet.
func sharedFolderOf(instances []incus.Instance) (shared string) {
	for _, raw := range instances {
		shared = cmp.Or(app.BackupOf(raw.Config).Shared, shared)
		for _, folder := range launcher.SharedFoldersOf(raw.Config) {
			shared = cmp.Or(shared, path.Dir(folder))
		}
	}
	return shared
}

// checkStorage refuses a backup whose data would not reach a volume, because only one of the two is in shared storage. shared has the keys of the
// volumes that are to be filled there.
func checkStorage(f *found, missing []wanted, shared []string) error {
	const advice = "Restore it with the shared_storage and the placement of that time, and change them afterwards"
	for _, folder := range f.Folders {
		for _, w := range missing {
			if slices.Contains(folder.Volumes, w.key()) {
				return refuse("%s has volume %s in shared storage, so the local one would start empty. %s", f, w.key(), advice)
			}
		}
	}

	for _, folder := range f.Folders {
		unused := slices.IndexFunc(folder.Volumes, func(key string) bool { return !slices.Contains(shared, key) })
		lacking := slices.IndexFunc(shared, func(key string) bool { return !slices.Contains(folder.Volumes, key) })
		if unused >= 0 && lacking >= 0 {
			return refuse("%s has the shared volume %s, which no service mounts, and lacks %s, which would start empty. "+
				"Restore it with the keys of that time, and change them afterwards", f, folder.Volumes[unused], shared[lacking])
		}
	}

	for _, v := range f.Volumes {
		if key := v.Config[app.KeyVolume]; !v.Unused && slices.Contains(shared, key) {
			return refuse("%s has %s as a local volume, so the one in shared storage would start empty. %s", f, key, advice)
		}
	}
	return nil
}
