package stack

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file decides which local files an apply copies into volumes. A relative bind mount such as ./config becomes a volume, and the provider tracks
// the digests of the files that it has copied, so that it only copies changes. Package volume resolves conflicts with files that a service has
// modified.

// gonePrefix marks the digest of a copied file that no longer exists in the local folder. The digest is kept because another clone of the
// configuration may still have the file.
const gonePrefix = "gone:"

// prepareVolumes completes the volumes in want with their pool and with the files to write, delete or chmod. local holds the digests of the current
// local files, keyed by volume and path. It is nil for a service that is removed or stays stopped.
func (f facts) prepareVolumes(want plan.Request, local map[string]map[string]string) serviceRequest {
	request := serviceRequest{want: want, copiedDigests: map[string]map[string]string{}}
	request.want.App.Volumes = slices.Clone(want.App.Volumes)
	for n, v := range want.App.Volumes {
		if v.Common == nil { // not a volume of the stack
			continue
		}

		name := v.Common.Name()
		common, copied, warnings := f.withPendingFiles(*v.Common, want.App.Name, local[name])
		request.warnings.Add(warnings...)
		if v.ReadOnly && f.change.isMountedWritable(name) {
			common.Files, common.Modes = nil, nil // leave the files to the service that writes, which must own them
		}

		if local != nil {
			after, removed, warnings := f.change.copiedAfter(name, copied, local[name])
			common.Removed = removed
			request.warnings.Add(warnings...)
			if len(after) > 0 {
				request.copiedDigests[name] = after
			}
		}
		request.want.App.Volumes[n].Common = &common
	}
	return request
}

// withPendingFiles returns a volume with only the files that the apply has to write. copied has the digests of the last copy, as they are stored.
func (f facts) withPendingFiles(v renderer.CommonVolume, appName string, local map[string]string) (
	_ renderer.CommonVolume, copied map[string]string, warnings app.Warnings,
) {
	stored := f.deployed.volumes[v.Name()]
	v.Pool = cmp.Or(stored.Pool, v.Pool)
	v.Chmod = f.deployed.changedModes(v)

	copied = f.deployed.copiedDigests(v.Name())
	moved, moves := f.movedFiles.byVolume[v.Name()]
	if moves {
		copied = moved.copiedDigests
		v.Adopts = moved.pathByApp[appName]
	}
	isFreshImport := stored.Config[app.KeyImported] != "" && copied == nil
	if isFreshImport && len(v.Files) > 0 { // the local files may be older than the import, so they count as copied
		copied = local
		v.Modes = nil
		warnings.Addf(volume.FileKept, "volume %s was imported, so it gets a file of its folder only when you next edit that file.", v.Name())
	}

	v.Copied = map[string]string{}
	for path, digest := range copied {
		v.Copied[path] = strings.TrimPrefix(digest, gonePrefix)
	}
	if !moves { // a volume that takes over a file from an instance doesn't have any file yet
		v.Files = slices.DeleteFunc(slices.Clone(v.Files), func(file renderer.File) bool { return v.Copied[file.Path] == file.Digest() })
	}
	return v, copied, warnings
}

// changedModes returns the paths in the volume that need a chmod: those that have become private (unreadable for other users) or public since the last
// apply, and the root of a volume that no instance has used yet.
func (d deployed) changedModes(v renderer.CommonVolume) (paths []string) {
	var before []string
	for _, s := range d.services {
		if s.record != nil {
			before = append(before, s.record.PrivatePaths[v.Name()]...)
		}
	}
	isUnused := d.volumes[v.Name()].Config[incus.LastIDMapKey] == "" // Incus sets this key when an instance first uses the volume
	for name, mode := range v.Modes {
		if mode.Private() != slices.Contains(before, name) || (name == "/" && isUnused) {
			paths = append(paths, name)
		}
	}
	return paths
}

// isMountedWritable reports whether any service mounts the named volume writable.
func (c Change) isMountedWritable(name string) bool {
	writes := func(v renderer.Volume) bool { return v.Common != nil && v.Common.Name() == name && !v.ReadOnly }
	return slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return slices.ContainsFunc(s.Want.App.Volumes, writes) })
}

// copiedAfter compares the files copied into the named volume so far (copied) with the current local files (local). It returns the digests to record
// after the apply, and the files to delete from the volume because they no longer exist locally.
//
// Nothing is deleted if a service can write to the volume. Nor is anything deleted if there are no local files at all, because the folder is then
// more likely missing than emptied.
func (c Change) copiedAfter(name string, copied, local map[string]string) (now map[string]string, removed []string, warnings app.Warnings) {
	if isFolderMissing := len(local) == 0; isFolderMissing {
		return copied, nil, nil
	}

	gone := slices.DeleteFunc(slices.Sorted(maps.Keys(copied)), func(path string) bool {
		return local[path] != "" || strings.HasPrefix(copied[path], gonePrefix)
	})
	if len(gone) > 0 && !c.isMountedWritable(name) {
		removed = gone
		warnings.Addf(app.DeletedFileTitle, "volume %s loses %s, which its folder no longer has. "+
			"If that is only missing in this copy of the configuration, bring it here first.", name, strings.Join(gone, ", "))
	} else if len(gone) > 0 {
		warnings.Addf("Deleted files are kept", "volume %s keeps %s, because a service can write to it. "+
			"Delete them in the instance, or mount the folder with :ro.", name, inventory.Joined(gone))
	}

	// Keep the digests of the files that stay in the volume although they are gone locally.
	now = maps.Clone(local)
	for path, digest := range copied {
		if now[path] == "" && !slices.Contains(removed, path) {
			now[path] = gonePrefix + strings.TrimPrefix(digest, gonePrefix)
		}
	}
	return now, removed, warnings
}
