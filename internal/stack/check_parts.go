package stack

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file checks new mounts of a subpath of an adopted folder. The folder was copied into a volume when it was adopted,
// so a file or subfolder that was added on the server afterwards is missing from the volume.

// checkSubpaths verifies that each newly mounted subpath of an adopted folder exists in its volume. Incus 7.0.2 would create an empty folder in place of
// a missing subpath.
func (c mountChecker) checkSubpaths(ctx context.Context) error {
	for _, s := range c.facts.change.Services {
		for _, v := range s.Want.App.Volumes {
			if !c.facts.deployed.isNewSubpath(v) {
				continue
			}
			if err := c.checkSubpath(ctx, v); err != nil && !errors.Is(err, incus.ErrUnsupported) {
				return fmt.Errorf("service %q: %w", s.Name, err)
			}
		}
	}
	return nil
}

// isNewSubpath reports whether v mounts a subpath of an adopted folder that no existing service mounts.
func (d deployed) isNewSubpath(v renderer.Volume) bool {
	if v.Common == nil || v.Subpath == "" || !d.hasAdoptedFolder(d.volumes[v.Common.Name()]) {
		return false
	}
	return !d.services.any(func(s *Service) bool {
		config, _ := s.Config()
		return slices.ContainsFunc(mountsOf(config.App), func(mount location) bool {
			return mount.storageName() == v.Common.Name() && mount.folder == v.Subpath
		})
	})
}

// checkSubpath returns an error if the subpath of v is missing from its volume. It only warns if the subpath appears to be a folder and no files were
// found in that folder on the server.
func (c mountChecker) checkSubpath(ctx context.Context, v renderer.Volume) error {
	subpath := location{volume: v, folder: v.Subpath}
	missing, err := c.files.firstMissing(ctx, subpath)
	if err != nil || missing.folder == "" {
		return err
	}

	source := v.Common.Folder + v.Subpath // the path on the server
	seemsFolder := compose.SeemsFolder(source) || slices.Contains(c.facts.builder.Input.AdoptFolders, source)
	if seemsFolder && !c.files.folderHasFiles(ctx, subpath) {
		c.findings.warnings.Addf(folderTitle, "%s is not in %s, so it starts as an empty folder. If the server has files there, first %s.",
			source, subpath, c.facts.stepsToCopySubpath(missing))
		return nil
	}
	return refuse("%s would be an empty folder, because %s is not in %s, which has taken the place of %s. First %s",
		v.Path, source, subpath, v.Common.Folder, c.facts.stepsToCopySubpath(missing))
}

// stepsToCopySubpath returns the instructions for copying a missing subpath from the server into its volume. The parent of the subpath must exist in
// the volume.
func (f facts) stepsToCopySubpath(subpath location) string {
	views := slices.DeleteFunc(f.deployed.services.viewsOf(subpath), func(v mountView) bool { return v.readOnly })
	if len(views) == 0 {
		return "move it out of " + subpath.volume.Common.Folder + ", and write its new path"
	}

	// Use tar, because `incus file push -p -r` makes root the owner of the files (Incus 7.0.2).
	folder, name := path.Split(subpath.volume.Common.Folder + subpath.folder)
	pack := shellquote.Join("tar", "-c", "--numeric-owner", "-C", folder, "./"+name)
	unpack := shellquote.Join("incus", "exec", "--project", f.builder.Network.Project, views[0].instance, "--", "tar", "-x", "-C", path.Dir(views[0].path))
	return "run `" + pack + " | " + unpack + "` on the server"
}

// mountView is a path in a running instance at which a location is visible.
type mountView struct {
	instance, path string
	readOnly       bool
}

// viewsOf returns the paths at which running services can see the location.
func (all Services) viewsOf(target location) (views []mountView) {
	for _, s := range all.Sorted() {
		config, _ := s.Config()
		for _, mount := range mountsOf(config.App) {
			if s.hasReadableMounts() && mount.storageName() == target.storageName() && app.PathIsWithin(target.folder, mount.folder) {
				at := path.Join(mount.volume.Path, strings.TrimPrefix(target.folder, mount.folder))
				views = append(views, mountView{s.Observed.First().Name, at, mount.volume.ReadOnly})
			}
		}
	}
	return views
}
