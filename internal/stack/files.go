package stack

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file decides which local files an apply copies into volumes. Package volume decides what happens to the files that are there.

// gonePrefix begins the digest of a copied file that its folder no longer has. Another clone of the configuration may still have the file.
const gonePrefix = "gone:"

// copiedTo returns the digests of the files that a volume has got.
func (w *Work) copiedTo(ctx context.Context, name string) (copied map[string]string, err error) {
	have, exists := w.volumes[name]
	if !exists {
		return nil, nil
	}
	_ = json.Unmarshal([]byte(have.Config[app.KeyCopied]), &copied) // without the tag, nothing was copied
	for _, other := range w.now.Sorted() {
		if other.record != nil && other.record.Copied[name] != nil {
			copied = other.record.Copied[name] // the tag is written later, and is not rolled back
		}
	}
	if !w.change.restores() || copied == nil {
		return copied, nil
	}
	snapshots, err := w.engine.Incus.UseTarget(have.Node).GetStoragePoolVolumeSnapshots(ctx, have.Pool, name)
	for _, one := range snapshots {
		if then := map[string]string{}; one.Name == w.RestorePoint && json.Unmarshal([]byte(one.Config[app.KeyCopied]), &then) == nil {
			copied = then
		}
	}
	return copied, err
}

// placeVolumes gives an App new Volumes that say where they exist, and which files they need. It completes next.
func (w *Work) placeVolumes(ctx context.Context, a *renderer.App, next *record) error {
	a.Volumes = slices.Clone(a.Volumes)
	for n, v := range a.Volumes {
		if v.Common == nil {
			continue
		}
		name, own := v.Common.Name(), *v.Common
		copied, err := w.copiedTo(ctx, name)
		if err != nil {
			return err
		}
		moved, moves := w.movedFiles[name]
		if moves {
			copied, own.Adopts = moved.copied, moved.targets[a.Name]
		}
		own.Chmod = w.changedModes(own)
		own.Pool = cmp.Or(w.volumes[name].Pool, own.Pool)
		own.Copied = map[string]string{}
		if w.volumes[name].Config[app.KeyImported] != "" && copied == nil && len(own.Files) > 0 {
			copied, own.Modes = next.Copied[name], nil // they may be the outdated source of the import
			w.Warnings.Addf(volume.FileKept, "volume %s was imported, so it gets a file of its folder only when you next edit that file.", name)
		}
		for path, digest := range copied {
			own.Copied[path] = strings.TrimPrefix(digest, gonePrefix)
		}
		own.Files = slices.DeleteFunc(slices.Clone(own.Files), func(f renderer.File) bool { return own.Copied[f.Path] == f.Digest() && !moves })
		if v.ReadOnly && w.isWritten(name) {
			own.Files, own.Modes = nil, nil // they must belong to the service that writes
		}
		if next.Copied != nil { // the service stays
			own.Removed = w.noteCopied(name, copied, next)
		}
		a.Volumes[n].Common = &own
	}
	return nil
}

// changedModes returns the paths of a volume that have become private or public since the last apply.
func (w *Work) changedModes(v renderer.CommonVolume) (paths []string) {
	var before []string
	for _, s := range w.now {
		if s.record != nil {
			before = append(before, s.record.Private[v.Name()]...)
		}
	}
	fresh := w.volumes[v.Name()].Config[incus.LastIDMapKey] == ""
	for name, mode := range v.Modes {
		if mode.Private() != slices.Contains(before, name) || (name == "/" && fresh) {
			paths = append(paths, name)
		}
	}
	return paths
}

// isWritten reports whether a service may write to a volume.
func (w *Work) isWritten(name string) bool {
	writes := func(v renderer.Volume) bool { return v.Common != nil && v.Common.Name() == name && !v.ReadOnly }
	return slices.ContainsFunc(w.change.Services, func(s ServiceChange) bool { return slices.ContainsFunc(s.Want.App.Volumes, writes) })
}

// noteCopied records in next what a volume will have got. It returns the copies to delete because their folder no longer has them. They stay if
// a service can write there. A folder without any file is more likely missing than emptied.
func (w *Work) noteCopied(name string, copied map[string]string, next *record) (removed []string) {
	now := map[string]string{}
	maps.Copy(now, next.Copied[name])
	gone := slices.DeleteFunc(slices.Sorted(maps.Keys(copied)), func(path string) bool {
		return now[path] != "" || strings.HasPrefix(copied[path], gonePrefix)
	})
	switch missing := len(now) == 0; {
	case len(gone) == 0:
	case missing:
		maps.Copy(now, copied)
	case !w.isWritten(name):
		removed = gone
	default:
		w.Warnings.Addf("Deleted files are kept", "volume %s keeps %s, because a service can write to it. "+
			"Delete them in the instance, or mount the folder with :ro.", name, inventory.Joined(gone))
	}
	for path, digest := range copied {
		if now[path] == "" && !slices.Contains(removed, path) {
			now[path] = gonePrefix + strings.TrimPrefix(digest, gonePrefix)
		}
	}
	if len(now) > 0 {
		text, _ := json.Marshal(now) // can't fail for strings
		next.Copied[name] = now
		w.tagVolume(name, app.KeyCopied, string(text))
	}
	return removed
}

// warnOfConflicts names the files to be copied or deleted that a service has changed.
func (w *Work) warnOfConflicts(ctx context.Context) {
	seen := map[string]bool{}
	for _, want := range w.Deployment.Services {
		for _, v := range want.App.Volumes {
			if v.Common == nil || seen[v.Common.Name()] || len(v.Common.Files)+len(v.Common.Removed) == 0 || w.change.restores() {
				continue
			}
			name, paths := v.Common.Name(), slices.Clone(v.Common.Removed)
			seen[name] = true
			for _, f := range v.Common.Files {
				paths = append(paths, f.Path)
			}
			found, err := w.findFiles(ctx, name, paths)
			if err != nil {
				w.Warnings.Addf("Files not compared", "could not look whether a service has changed the files that volume %s gets: %s "+
					"The apply keeps a copy of each such file.", name, err.Error()+".")
			}
			w.warnOfChanged(v, found)
		}
	}
}

func (w *Work) findFiles(ctx context.Context, name string, paths []string) (map[string]*incus.FoundFile, error) {
	if moved, moves := w.movedFiles[name]; moves {
		return map[string]*incus.FoundFile{renderer.OnlyFile: moved.found}, nil
	}
	have, exists := w.volumes[name]
	if !exists || len(paths) == 0 {
		return nil, nil
	}
	return w.files.FindFiles(ctx, incus.FileTree{Pool: have.Pool, Volume: name, Member: have.Node}, paths)
}

func (w *Work) warnOfChanged(v renderer.Volume, found map[string]*incus.FoundFile) {
	for _, f := range v.Common.Files {
		if found[f.Path] == nil {
			continue
		}
		if warning, conflict := volume.Conflict(v, *found[f.Path], f); conflict {
			w.Warnings.Addf(warning.Title, "%s", warning.Text)
		}
	}
	for _, path := range v.Common.Removed {
		if found[path] != nil && !volume.Untouched(*found[path], v.Common.Copied[path]) {
			w.Warnings.Addf("Deleted files are kept", "volume %s keeps %s, because a service has changed it.", v.Common.Name(), path)
		}
	}
}
