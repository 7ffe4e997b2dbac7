package stack

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file holds the plan's warnings about files that the apply copies into volumes and instances: the space they need, changed permissions, and
// conflicts with files that a service has modified.

// warnOfImportSizes reports how much space each import from a server folder needs.
func (c *forecaster) warnOfImportSizes(ctx context.Context) {
	for _, i := range c.deployment.Imports {
		if !deploy.IsArchive(i.From) {
			c.warnings.Addf("Copy needs space", "volume %s needs %s for the copy of %s.", i.Volume.Common.Name(), c.files.sizeOf(ctx, i.From), i.From)
		}
	}
}

// permissionWarnings warns about local files whose permissions have changed since the last apply. That causes an update, and can happen unnoticed when a
// configuration is copied to another place.
//
// If it happens between saving a plan and applying it, Terraform plans again, gets a different result, and blames the provider for an "inconsistent final
// plan". The provider cannot tell that second planning from a new plan, so the warning always mentions this case.
func permissionWarnings(services []ServiceChange, running Services) (warnings app.Warnings) {
	for _, s := range services {
		now := running[s.Want.App.Name]
		if s.Removed() || now == nil || now.record == nil || s.Plan.Empty() {
			continue
		}
		if paths := now.record.pathsWithChangedPermissions(s.Want.App); len(paths) > 0 {
			warnings.Addf("Permissions have changed", "the local files for %s in service %s have other permissions than at the last apply. "+
				"If that is a mistake, undo it. A saved plan from before that change fails as an inconsistent final plan: plan again.",
				inventory.Joined(paths), s.Name)
		}
	}
	return warnings
}

// pathsWithChangedPermissions returns the paths, as seen in the instance, of the files whose permissions in a differ from the record. For files in volumes,
// it only detects whether a file is private and whether it is executable.
func (r *record) pathsWithChangedPermissions(a renderer.App) (paths []string) {
	for _, before := range r.Config.load().App.Files {
		if slices.ContainsFunc(a.Files, func(f renderer.File) bool { return f.Path == before.Path && f.Permissions() != before.Permissions() }) {
			paths = append(paths, before.Path)
		}
	}

	for _, v := range a.Volumes {
		if v.Common == nil { // only the volumes of the stack get local files
			continue
		}
		name, private := v.Common.Name(), compose.PrivatePaths(v.Common)
		for _, f := range v.Common.Files {
			// The record has the digest of each file that the last apply copied, and the paths that other users could not read.
			copied, existed := r.CopiedDigests[name][f.Path]
			privacyChanged := slices.Contains(private, f.Path) != slices.Contains(r.PrivatePaths[name], f.Path)
			// The digest covers the executable bit, so a file that differs only in that bit matches once the bit is inverted.
			switch {
			case !existed: // a new file
			case !privacyChanged && copied != toggleExecutable(f).Digest(): // neither kind of change
			case v.IsFile():
				paths = append(paths, v.Path)
			default:
				paths = append(paths, v.Path+f.Path)
			}
		}
	}
	return paths
}

// toggleExecutable returns f with its executable bits inverted.
func toggleExecutable(f renderer.File) renderer.File {
	f.Mode = f.Permissions() ^ 0o111
	return f
}

// warnOfConflicts warns about files that the apply would overwrite or delete in a volume, and that a service has modified.
func (c *forecaster) warnOfConflicts(ctx context.Context) {
	seen := map[string]bool{}
	for _, want := range c.deployment.Services {
		for _, v := range want.App.Volumes {
			// Common is set for the volumes of the stack. Its Files are the files to write, and Removed the paths to delete.
			if v.Common == nil || seen[v.Common.Name()] || len(v.Common.Files)+len(v.Common.Removed) == 0 || c.facts.change.usesRestorePoint() {
				continue
			}
			name, paths := v.Common.Name(), slices.Clone(v.Common.Removed)
			seen[name] = true
			for _, f := range v.Common.Files {
				paths = append(paths, f.Path)
			}
			found, err := c.findFiles(ctx, name, paths)
			if err != nil {
				c.warnings.Addf("Files not compared", "could not look whether a service has changed the files that volume %s gets: %s "+
					"The apply keeps a copy of each such file.", name, err.Error()+".")
			}
			c.warnings.Add(conflictWarnings(v, found)...)
		}
	}
}

// findFiles reads the given paths from the named volume. Earlier releases kept a mounted file in the instance. If the apply is about to move such a file
// into the volume, findFiles returns the instance's copy instead, under renderer.OnlyFile, the fixed path of the file in a single-file volume.
func (c *forecaster) findFiles(ctx context.Context, name string, paths []string) (map[string]*incus.FoundFile, error) {
	if moved, moves := c.facts.movedFiles.byVolume[name]; moves {
		return map[string]*incus.FoundFile{renderer.OnlyFile: moved.sharedCopy}, nil
	}
	stored, exists := c.facts.deployed.volumes[name]
	if !exists || len(paths) == 0 {
		return nil, nil
	}
	return c.files.client.FindFiles(ctx, incus.FileTree{Pool: stored.Pool, Volume: name, Member: stored.Node}, paths)
}

// conflictWarnings returns the warnings of warnOfConflicts for one volume. found holds the files that are in the volume now.
func conflictWarnings(v renderer.Volume, found map[string]*incus.FoundFile) (warnings app.Warnings) {
	for _, f := range v.Common.Files {
		if found[f.Path] == nil {
			continue
		}
		if warning, conflict := volume.Conflict(v, *found[f.Path], f); conflict {
			warnings.Addf(warning.Title, "%s", warning.Text)
		}
	}
	for _, path := range v.Common.Removed {
		if found[path] != nil && !volume.Untouched(*found[path], v.Common.Copied[path]) { // it no longer has the digest with which it was copied
			warnings.Addf("Deleted files are kept", "volume %s keeps %s, because a service has changed it.", v.Common.Name(), path)
		}
	}
	return warnings
}
