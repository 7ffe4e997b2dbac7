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

// This file has what a plan says about the files that the apply copies.

// warnOfCopies says how much space the imports from folders take.
func (c *forecaster) warnOfCopies(ctx context.Context) {
	for _, i := range c.deployment.Imports {
		if !deploy.IsArchive(i.From) {
			c.warnings.Addf("Copy needs space", "volume %s needs %s for the copy of %s.", i.Volume.Common.Name(), c.files.sizeOf(ctx, i.From), i.From)
		}
	}
}

// permissionNotices names the files whose permissions cause an update. Copying a configuration may change them unnoticed. If that happens to a
// saved plan, Terraform blames the provider, which can't tell that plan from a new one.
func permissionNotices(services []ServiceChange, running Services) (warnings app.Warnings) {
	for _, s := range services {
		now := running[s.Want.App.Name]
		if s.Removed() || now == nil || now.record == nil || s.Plan.Empty() {
			continue
		}
		if paths := now.record.withOtherPermissions(s.Want.App); len(paths) > 0 {
			warnings.Addf("Permissions have changed", "the local files for %s in service %s have other permissions than at the last apply. "+
				"If that is a mistake, undo it. A saved plan from before that change fails as an inconsistent final plan: plan again.",
				inventory.Joined(paths), s.Name)
		}
	}
	return warnings
}

// withOtherPermissions returns the paths in the instance whose files have become private, public or executable, or are no longer so.
func (r *record) withOtherPermissions(a renderer.App) (paths []string) {
	for _, before := range r.Config.load().App.Files {
		if slices.ContainsFunc(a.Files, func(f renderer.File) bool { return f.Path == before.Path && f.Permissions() != before.Permissions() }) {
			paths = append(paths, before.Path)
		}
	}

	for _, v := range a.Volumes {
		if v.Common == nil {
			continue
		}
		name, private := v.Common.Name(), compose.PrivatePaths(v.Common)
		for _, f := range v.Common.Files {
			copied, existed := r.Copied[name][f.Path]
			hidden := slices.Contains(private, f.Path) != slices.Contains(r.Private[name], f.Path)
			switch {
			case !existed || (!hidden && copied != withOtherExecutable(f).Digest()):
			case v.IsFile():
				paths = append(paths, v.Path)
			default:
				paths = append(paths, v.Path+f.Path)
			}
		}
	}
	return paths
}

// withOtherExecutable returns a file that is executable if f is not, and the other way round.
func withOtherExecutable(f renderer.File) renderer.File {
	f.Mode = f.Permissions() ^ 0o111
	return f
}

// warnOfConflicts names the files to be copied or deleted that a service has changed.
func (c *forecaster) warnOfConflicts(ctx context.Context) {
	seen := map[string]bool{}
	for _, want := range c.deployment.Services {
		for _, v := range want.App.Volumes {
			if v.Common == nil || seen[v.Common.Name()] || len(v.Common.Files)+len(v.Common.Removed) == 0 || c.facts.change.restores() {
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
			c.warnings.Add(conflictNotices(v, found)...)
		}
	}
}

func (c *forecaster) findFiles(ctx context.Context, name string, paths []string) (map[string]*incus.FoundFile, error) {
	if moved, moves := c.facts.moved.byVolume[name]; moves {
		return map[string]*incus.FoundFile{renderer.OnlyFile: moved.found}, nil
	}
	have, exists := c.facts.deployed.volumes[name]
	if !exists || len(paths) == 0 {
		return nil, nil
	}
	return c.files.client.FindFiles(ctx, incus.FileTree{Pool: have.Pool, Volume: name, Member: have.Node}, paths)
}

func conflictNotices(v renderer.Volume, found map[string]*incus.FoundFile) (warnings app.Warnings) {
	for _, f := range v.Common.Files {
		if found[f.Path] == nil {
			continue
		}
		if warning, conflict := volume.Conflict(v, *found[f.Path], f); conflict {
			warnings.Addf(warning.Title, "%s", warning.Text)
		}
	}
	for _, path := range v.Common.Removed {
		if found[path] != nil && !volume.Untouched(*found[path], v.Common.Copied[path]) {
			warnings.Addf("Deleted files are kept", "volume %s keeps %s, because a service has changed it.", v.Common.Name(), path)
		}
	}
	return warnings
}
