package backup

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file translates the paths that a service sees into the paths at which a backup stores them. A manifest records the mounts that this needs,
// so that files can be found after the instances are gone. The file does no I/O.

// DataMount is a volume, a server folder or a share that an instance mounts. Its JSON names are part of app.Format.
type DataMount struct {
	Path     string `json:"path"`              // in the instance
	Volume   string `json:"volume,omitempty"`  // name of the volume in Incus
	Seed     string `json:"seed,omitempty"`    // name of the volume in the backup of a cluster; see AsSeed
	Folder   string `json:"folder,omitempty"`  // path of the server or name of the share; for a volume, the folder that it has adopted
	Subpath  string `json:"subpath,omitempty"` // the part of the volume that is mounted
	ReadOnly bool   `json:"read_only,omitempty"`
}

// Layout describes where one instance has its data. Its JSON names are part of app.Format.
type Layout struct {
	Service string      `json:"service,omitempty"` // empty outside a stack
	Replica string      `json:"replica,omitempty"`
	Mounts  []DataMount `json:"mounts"` // sorted by path
}

// LayoutOf returns the layout of an instance.
func LayoutOf(raw incus.Instance) Layout {
	l := Layout{Service: raw.Config[app.KeyService], Replica: raw.Config[app.KeyReplica]}
	for name, device := range raw.ExpandedDevices {
		device = app.DeviceAsWritten(device)
		if device["type"] != "disk" || device["path"] == "" || device[app.KeyPartOf] != "" || name == app.LogDevice {
			continue
		}

		m := DataMount{Path: path.Join("/", launcher.FinalPath(device["path"])), ReadOnly: app.IsTrue(device["readonly"])}
		switch {
		case app.IsHostPath(device):
			m.Folder = path.Clean(device["source"])
		case device["pool"] != "" && device["source"] != "":
			m.Volume, m.Subpath, _ = strings.Cut(device["source"], "/")
			m.Folder = adoptedFolder(raw, m.Volume)
		default:
			continue
		}
		if source := app.BackupOf(raw.Config).Source; source != nil && source.Volume == name {
			m.Seed = seedName(raw.Config[app.KeyApp], name)
		}
		l.Mounts = append(l.Mounts, m)
	}

	settings, _ := launcher.Parse(raw.Config[launcher.Key]) // an instance without a launcher has no shares
	for _, share := range settings.Shares {
		l.Mounts = append(l.Mounts, DataMount{Path: share.Path, Folder: path.Clean(share.String()), ReadOnly: share.ReadOnly})
	}
	return l.sorted()
}

func (l Layout) sorted() Layout {
	slices.SortFunc(l.Mounts, func(a, b DataMount) int { return strings.Compare(a.Path, b.Path) })
	return l
}

// adoptedFolder returns the server folder that a volume of an instance has adopted, or "" if there is none.
func adoptedFolder(raw incus.Instance, volume string) string {
	for _, device := range raw.ExpandedDevices {
		if device["path"] == app.AdoptedPath(volume) {
			return path.Clean(device["source"])
		}
	}
	return ""
}

// MountOf returns the innermost mount that contains a path of the instance. It reports false if the path is on the root disk.
func (l Layout) MountOf(name string) (DataMount, bool) {
	for _, m := range slices.Backward(l.Mounts) {
		if app.PathIsWithin(name, m.Path) {
			return m, true
		}
	}
	return DataMount{}, false
}

// StoredPaths returns each path at which a backup may store a path of the instance, relative to the owner's folder in that backup. There are several,
// because backup.folders may have listed any folder above it. A single backup has at most one of them.
func (l Layout) StoredPaths(name string) (all []string) {
	m, _ := l.MountOf(name) // the root disk has neither a volume nor a folder
	inside := path.Join(m.Subpath, strings.TrimPrefix(name, strings.TrimSuffix(m.Path, "/")))
	for _, volume := range []string{m.Volume, m.Seed} {
		if volume != "" {
			all = append(all, path.Join(volume, inside))
		}
	}
	if m.Folder == "" {
		return all
	}

	source := path.Join(m.Folder, inside)
	for folder := source; folder != "/" && folder != "."; folder = path.Dir(folder) {
		all = append(all, path.Join(FolderName(folder), strings.TrimPrefix(source, folder)))
	}
	return all
}

// StoredPath returns the one of l.StoredPaths that lies in a volume or a folder of this backup, or "" if there is none.
func (m Manifest) StoredPath(l Layout, name string) string {
	for _, stored := range l.StoredPaths(name) {
		top, _, _ := strings.Cut(stored, "/")
		isVolume := slices.ContainsFunc(m.Volumes, func(v Volume) bool { return v.Folder == top })
		if isVolume || slices.ContainsFunc(m.Folders, func(f Folder) bool { return f.Folder == top }) {
			return stored
		}
	}
	return ""
}

// Contents returns a layout that needs no instance: it has each volume of the backup at "/VOLUME", and each folder at its path on the server.
func (m Manifest) Contents() (l Layout) {
	for _, v := range m.Volumes {
		l.Mounts = append(l.Mounts, DataMount{Path: "/" + v.Folder, Volume: v.Folder})
	}
	for _, f := range m.Folders {
		l.Mounts = append(l.Mounts, DataMount{Path: path.Join("/", f.Path), Folder: f.Path})
	}
	return l.sorted()
}

// KnownLayouts returns the layouts of the instances at the time of the backup. A backup of release 025ea623 or earlier has recorded none. They are
// then derived from the histories of its volumes, which name the writable volumes of each service, but not its folders.
func (m Manifest) KnownLayouts() (all []Layout) {
	if len(m.Layouts) > 0 {
		return m.Layouts
	}

	var newest plan.History
	for _, v := range m.Volumes {
		if h := plan.ParseHistory(v.Config); h.Serial > newest.Serial {
			newest = h
		}
	}
	for _, build := range newest.Builds {
		l := Layout{Service: build.Service}
		for _, at := range slices.Sorted(maps.Keys(build.Mounts)) {
			volume, subpath, _ := strings.Cut(build.Mounts[at], "/")
			l.Mounts = append(l.Mounts, DataMount{Path: launcher.FinalPath(at), Volume: volume, Subpath: subpath})
		}
		all = append(all, l.sorted())
	}
	return all
}
