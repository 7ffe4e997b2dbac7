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
func (c *checker) checkParts(ctx context.Context) error {
	for _, s := range c.change.Services {
		for _, v := range s.Want.App.Volumes {
			if !c.isNewPart(v) {
				continue
			}
			if err := c.checkPart(ctx, v); err != nil && !errors.Is(err, incus.ErrUnsupported) {
				return fmt.Errorf("service %q: %w", s.Name, err)
			}
		}
	}
	return nil
}

func (p present) isNewPart(v renderer.Volume) bool {
	if v.Common == nil || v.Subpath == "" || !p.hasAdopted(p.volumes[v.Common.Name()]) {
		return false
	}
	return !p.now.any(func(s *Service) bool {
		config, _ := s.Config()
		return slices.ContainsFunc(mountsOf(config.App), func(top place) bool { return top.holder() == v.Common.Name() && top.folder == v.Subpath })
	})
}

func (c *checker) checkPart(ctx context.Context, v renderer.Volume) error {
	part := place{volume: v, folder: v.Subpath}
	missing, err := c.server.firstMissing(ctx, part)
	if err != nil || missing.folder == "" {
		return err
	}

	source := v.Common.Folder + v.Subpath
	seemsFolder := compose.SeemsFolder(source) || slices.Contains(c.Input.Adopted, source)
	if seemsFolder && !c.server.folderHasFiles(ctx, part) {
		c.found.warnings.Addf(whereData, "%s is not in %s, so it starts as an empty folder. If the server has files there, first %s.",
			source, part, c.pushSteps(missing))
		return nil
	}
	return refuse("%s would be an empty folder, because %s is not in %s, which has taken the place of %s. First %s",
		v.Path, source, part, v.Common.Folder, c.pushSteps(missing))
}

// firstMissing returns the first place on the way to a part that its volume lacks; zero for none.
func (r reader) firstMissing(ctx context.Context, part place) (missing place, err error) {
	var way []string
	for at := part.folder; at != "/"; at = path.Dir(at) {
		way = append(way, at)
	}

	found, err := r.files.FindFiles(ctx, r.treeOf(part), way)
	for _, at := range way {
		if found[at] == nil {
			missing = place{volume: part.volume, folder: at}
		}
	}
	return missing, err
}

// folderHasFiles reports whether a service sees files in the server's own version of a part.
func (r reader) folderHasFiles(ctx context.Context, part place) bool {
	return r.now.any(func(s *Service) bool {
		if s.Adopted[part.holder()] == "" || !s.showsFiles() {
			return false
		}

		at := app.AdoptedPath(part.holder()) + part.folder
		found, _ := r.files.FindAnyFile(ctx, incus.FileTree{Instance: s.Seen.First().Name}, at, func(string) bool { return true }) // it may be private
		return found != ""
	})
}

// pushSteps says how a part of a volume gets the files that the server has there. The volume must have its parent.
func (f facts) pushSteps(part place) string {
	views := slices.DeleteFunc(f.now.viewsOf(part), func(v view) bool { return v.readOnly })
	if len(views) == 0 {
		return "move it out of " + part.volume.Common.Folder + ", and write its new path"
	}

	// `incus file push -p -r` gives the files to root (7.0.2).
	folder, name := path.Split(part.volume.Common.Folder + part.folder)
	pack := shellquote.Join("tar", "-c", "--numeric-owner", "-C", folder, "./"+name)
	unpack := shellquote.Join("incus", "exec", "--project", f.Network.Project, views[0].instance, "--", "tar", "-x", "-C", path.Dir(views[0].path))
	return "run `" + pack + " | " + unpack + "` on the server"
}

// view is where a running instance has a place.
type view struct {
	instance, path string
	readOnly       bool
}

func (all Services) viewsOf(p place) (views []view) {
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
