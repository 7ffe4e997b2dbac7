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

// This file decides which local files an apply copies into volumes. Package volume decides what happens to the files that are there.

// gonePrefix begins the digest of a copied file that its folder no longer has. Another clone of the configuration may still have the file.
const gonePrefix = "gone:"

// prepareVolumes returns a request whose volumes say where they exist, and which files they need. local is record.Copied of the new instances;
// nil for a service that gets none.
func (f facts) prepareVolumes(want plan.Request, local map[string]map[string]string) serviceRequest {
	q := serviceRequest{want: want, copied: map[string]map[string]string{}}
	q.want.App.Volumes = slices.Clone(want.App.Volumes)
	for n, v := range want.App.Volumes {
		if v.Common == nil {
			continue
		}

		name, own := v.Common.Name(), *v.Common
		own.Chmod = f.deployed.changedModes(own)
		own.Pool = cmp.Or(f.deployed.volumes[name].Pool, own.Pool)

		copied := f.deployed.copiedTo(name)
		moved, moves := f.moved.byVolume[name]
		if moves {
			copied, own.Adopts = moved.copied, moved.targets[want.App.Name]
		}
		if f.deployed.volumes[name].Config[app.KeyImported] != "" && copied == nil && len(own.Files) > 0 {
			copied, own.Modes = local[name], nil // they may be the outdated source of the import
			q.warnings.Addf(volume.FileKept, "volume %s was imported, so it gets a file of its folder only when you next edit that file.", name)
		}

		own.Copied = map[string]string{}
		for path, digest := range copied {
			own.Copied[path] = strings.TrimPrefix(digest, gonePrefix)
		}
		own.Files = slices.DeleteFunc(slices.Clone(own.Files), func(file renderer.File) bool { return own.Copied[file.Path] == file.Digest() && !moves })
		if v.ReadOnly && f.change.isWritten(name) {
			own.Files, own.Modes = nil, nil // they must belong to the service that writes
		}

		if local != nil {
			after, removed, warnings := f.change.copiedAfter(name, copied, local[name])
			own.Removed = removed
			q.warnings.Add(warnings...)
			if len(after) > 0 {
				q.copied[name] = after
			}
		}
		q.want.App.Volumes[n].Common = &own
	}
	return q
}

// changedModes returns the paths of a volume that have become private or public since the last apply.
func (p deployed) changedModes(v renderer.CommonVolume) (paths []string) {
	var before []string
	for _, s := range p.now {
		if s.record != nil {
			before = append(before, s.record.Private[v.Name()]...)
		}
	}
	fresh := p.volumes[v.Name()].Config[incus.LastIDMapKey] == ""
	for name, mode := range v.Modes {
		if mode.Private() != slices.Contains(before, name) || (name == "/" && fresh) {
			paths = append(paths, name)
		}
	}
	return paths
}

// isWritten reports whether a service may write to a volume.
func (c Change) isWritten(name string) bool {
	writes := func(v renderer.Volume) bool { return v.Common != nil && v.Common.Name() == name && !v.ReadOnly }
	return slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return slices.ContainsFunc(s.Want.App.Volumes, writes) })
}

// copiedAfter returns what a volume will have got, and the copies to delete because their folder no longer has them. They stay if
// a service can write there. A folder without any file is more likely missing than emptied.
func (c Change) copiedAfter(name string, copied, local map[string]string) (now map[string]string, removed []string, warnings app.Warnings) {
	now = map[string]string{}
	maps.Copy(now, local)
	gone := slices.DeleteFunc(slices.Sorted(maps.Keys(copied)), func(path string) bool {
		return now[path] != "" || strings.HasPrefix(copied[path], gonePrefix)
	})

	switch missing := len(now) == 0; {
	case len(gone) == 0:
	case missing:
		maps.Copy(now, copied)
	case !c.isWritten(name):
		removed = gone
		warnings.Addf(app.DeletedFileTitle, "volume %s loses %s, which its folder no longer has. "+
			"If that is only missing in this copy of the configuration, bring it here first.", name, strings.Join(gone, ", "))
	default:
		warnings.Addf("Deleted files are kept", "volume %s keeps %s, because a service can write to it. "+
			"Delete them in the instance, or mount the folder with :ro.", name, inventory.Joined(gone))
	}

	for path, digest := range copied {
		if now[path] == "" && !slices.Contains(removed, path) {
			now[path] = gonePrefix + strings.TrimPrefix(digest, gonePrefix)
		}
	}
	return now, removed, warnings
}
