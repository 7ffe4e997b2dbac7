package compose

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file handles bind mounts of single files with a relative path. Normally such a file is copied into each new instance. If a service mounts it
// without :ro, the file may hold data that has to survive updates, so it is stored in a volume of its own.

// filePrefix starts the entries of reader.volumeOrigins that describe the volume of a single file.
const filePrefix = "the file "

// MayBeData reports whether a writable file at the container path target may hold data. Entrypoint scripts don't, because images only run them.
func MayBeData(target string) bool { return !strings.HasPrefix(target, "/docker-entrypoint") }

// isWritableFile reports whether any service with a single replica may store data in the file with the relative path name.
func (r *reader) isWritableFile(name string) bool {
	for _, config := range r.project.Services {
		if config.GetScale() == 1 && slices.ContainsFunc(config.Volumes, func(v types.ServiceVolumeConfig) bool {
			return v.Type == types.VolumeTypeBind && !v.ReadOnly && MayBeData(v.Target) && path.Clean(filepath.ToSlash(v.Source)) == name
		}) {
			return true
		}
	}
	return false
}

// addMountedFile mounts a single local file, either as a copy or from its own volume. name is its path relative to the Compose file, and local is its
// absolute path.
func (c *converter) addMountedFile(m mount, name, local string, mode renderer.Mode) {
	isPlainCopy := c.App.Replicas > 1 || !c.isWritableFile(name)
	if isPlainCopy {
		f := renderer.File{Path: m.Target, ForUser: !m.ReadOnly, ReadOnly: m.ReadOnly} // ForUser: the service's user owns the copy
		if mode.Private() {                                                            // other users may not read the local file
			f.Mode = int(mode.Perm())
			f.ForUser = true
			if c.config.User == "" { // keep the local owner, as for the files of a mounted folder
				f.UID, f.GID = mode.UID, mode.GID
			}
		}
		c.addFile(m.composeKey, local, f)
		if !m.ReadOnly && MayBeData(m.Target) && c.App.Replicas > 1 {
			text := fmt.Sprintf("each replica of service %s gets a copy of %s. If it changes its copy, the next update undoes that.", c.config.Name, m.Source)
			// Limits makes each plan that replaces this service show the warning again.
			c.notes.Add(app.Warning{Title: NotRestored, Text: text, Kind: app.ShownOnce, LimitedService: c.config.Name})
		}
		return
	}

	f, err := c.readFile(local, renderer.File{Path: renderer.OnlyFile})
	if err != nil {
		c.reject(m.composeKey, "%s", err)
	}
	c.addVolume(m, relativeName("file-", name), filePrefix+name, renderer.CommonVolume{
		Empty: true, File: true, Files: []renderer.File{f}, Modes: map[string]renderer.Mode{f.Path: withExecutableBit(mode, f)},
	})
}

// relativeName returns the text from which the volume key for a relative path is made. prefix is "dir-" or "file-".
func relativeName(prefix, name string) string {
	return prefix + strings.NewReplacer("..", "up", "~", "home").Replace(name)
}
