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

// This file has the changes to the mounts of a folder that is a volume already.

// checkParts looks for the newly mounted parts of adopted folders in their volumes. Incus 7.0.2 creates a folder for one that is missing.
func (c mountChecker) checkParts(ctx context.Context) error {
	for _, s := range c.facts.change.Services {
		for _, v := range s.Want.App.Volumes {
			if !c.facts.deployed.isNewPart(v) {
				continue
			}
			if err := c.checkPart(ctx, v); err != nil && !errors.Is(err, incus.ErrUnsupported) {
				return fmt.Errorf("service %q: %w", s.Name, err)
			}
		}
	}
	return nil
}

func (p deployed) isNewPart(v renderer.Volume) bool {
	if v.Common == nil || v.Subpath == "" || !p.hasAdopted(p.volumes[v.Common.Name()]) {
		return false
	}
	return !p.now.any(func(s *Service) bool {
		config, _ := s.Config()
		return slices.ContainsFunc(mountsOf(config.App), func(top location) bool { return top.holder() == v.Common.Name() && top.folder == v.Subpath })
	})
}

func (c mountChecker) checkPart(ctx context.Context, v renderer.Volume) error {
	part := location{volume: v, folder: v.Subpath}
	missing, err := c.files.firstMissing(ctx, part)
	if err != nil || missing.folder == "" {
		return err
	}

	source := v.Common.Folder + v.Subpath
	seemsFolder := compose.SeemsFolder(source) || slices.Contains(c.facts.resolved.Input.Adopted, source)
	if seemsFolder && !c.files.folderHasFiles(ctx, part) {
		c.found.warnings.Addf(whereData, "%s is not in %s, so it starts as an empty folder. If the server has files there, first %s.",
			source, part, c.facts.pushSteps(missing))
		return nil
	}
	return refuse("%s would be an empty folder, because %s is not in %s, which has taken the place of %s. First %s",
		v.Path, source, part, v.Common.Folder, c.facts.pushSteps(missing))
}

// pushSteps says how a part of a volume gets the files that the server has there. The volume must have its parent.
func (f facts) pushSteps(part location) string {
	views := slices.DeleteFunc(f.deployed.now.viewsOf(part), func(v view) bool { return v.readOnly })
	if len(views) == 0 {
		return "move it out of " + part.volume.Common.Folder + ", and write its new path"
	}

	// `incus file push -p -r` gives the files to root (7.0.2).
	folder, name := path.Split(part.volume.Common.Folder + part.folder)
	pack := shellquote.Join("tar", "-c", "--numeric-owner", "-C", folder, "./"+name)
	unpack := shellquote.Join("incus", "exec", "--project", f.resolved.Network.Project, views[0].instance, "--", "tar", "-x", "-C", path.Dir(views[0].path))
	return "run `" + pack + " | " + unpack + "` on the server"
}

// view is where a running instance has a location.
type view struct {
	instance, path string
	readOnly       bool
}

func (all Services) viewsOf(p location) (views []view) {
	for _, s := range all.Sorted() {
		config, _ := s.Config()
		for _, top := range mountsOf(config.App) {
			if s.showsFiles() && top.holder() == p.holder() && app.Within(p.folder, top.folder) {
				at := path.Join(top.volume.Path, strings.TrimPrefix(p.folder, top.folder))
				views = append(views, view{s.Seen.First().Name, at, top.volume.ReadOnly})
			}
		}
	}
	return views
}
