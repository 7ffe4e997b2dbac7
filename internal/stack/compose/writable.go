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

// A file beside the Compose file is data if a service mounts it without :ro. It then gets a volume of its own.

const filePrefix = "the file "

// MayBeData reports whether a service may keep data in a writable file at a path. Images only run the scripts for their entrypoint.
func MayBeData(target string) bool { return !strings.HasPrefix(target, "/docker-entrypoint") }

// isData reports whether any service may write to the file with a relative name.
func (r *reader) isData(name string) bool {
	for _, config := range r.project.Services {
		if config.GetScale() == 1 && slices.ContainsFunc(config.Volumes, func(v types.ServiceVolumeConfig) bool {
			return v.Type == types.VolumeTypeBind && !v.ReadOnly && MayBeData(v.Target) && path.Clean(filepath.ToSlash(v.Source)) == name
		}) {
			return true
		}
	}
	return false
}

// addMountedFile mounts a file beside the Compose file. name is its relative name.
func (c *converter) addMountedFile(m mount, name, local string, mode renderer.Mode) {
	if !c.reaches(OptionsLevel) || c.App.Replicas > 1 || !c.isData(name) {
		f := renderer.File{Path: m.Target, ForUser: !m.ReadOnly, ReadOnly: m.ReadOnly}
		if mode.Private() && c.reaches(OptionsLevel) {
			f.Mode = int(mode.Perm())
			f.ForUser = true
			if c.config.User == "" { // as in a folder
				f.UID, f.GID = mode.UID, mode.GID
			}
		}
		c.addFile(m.key, local, f)
		if !m.ReadOnly && MayBeData(m.Target) && c.App.Replicas > 1 {
			text := fmt.Sprintf("each replica of service %s gets a copy of %s. If it changes its copy, the next update undoes that.", c.config.Name, m.Source)
			c.notes.Add(app.Warning{Title: NotRestored, Text: text, Kind: app.Once, Limits: c.config.Name})
		}
		return
	}
	f, err := c.readFile(local, renderer.File{Path: renderer.OnlyFile})
	if err != nil {
		c.reject(m.key, "%s", err)
	}
	c.addVolume(m, relativeKey("file-", name), filePrefix+name, renderer.CommonVolume{
		Empty: true, File: true, Files: []renderer.File{f}, Modes: map[string]renderer.Mode{f.Path: withScript(mode, f)},
	})
}

func relativeKey(prefix, name string) string {
	return shortLabel(prefix + strings.NewReplacer("..", "up", "~", "home").Replace(name))
}

// FileVolumes returns the Incus volumes that have one writable file each.
func (p *Project) FileVolumes() (names []string) {
	for _, s := range p.Services {
		for _, v := range s.App.Volumes {
			if v.IsFile() {
				names = append(names, v.Common.Name())
			}
		}
	}
	return names
}
