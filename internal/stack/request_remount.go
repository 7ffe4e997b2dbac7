package stack

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file compares the mounts of a service before and after a change. It finds the remounts: paths in the container that are backed by different
// storage afterwards, so that the service may no longer find its data. check_mounts.go decides whether a remount is acceptable.

// location is the storage behind a path in a container: a folder or a file in a volume, on a network share, or on the server.
type location struct {
	volume renderer.Volume // for a share or a server folder, only Path and ReadOnly are set
	folder string          // the path within the volume, the share or the server's file system
	share  string
	shared bool // the location is in shared storage
}

// inStackVolume reports whether the location is in a volume that the stack manages.
func (p location) inStackVolume() bool { return p.volume.Common != nil }

// isAnonymous reports whether the location is in a volume that the Compose files do not name. A volume that replaces a local folder is recognized by
// its Mode.
func (p location) isAnonymous() bool {
	return p.inStackVolume() && p.volume.Common.Named == "" && p.volume.Common.Folder == "" && p.volume.Mode == "" && !p.volume.IsFile()
}

// onServer reports whether the location is a folder of the server.
func (p location) onServer() bool { return p.volume.Name == "" && p.share == "" }

// storageName returns the name of the volume or share that contains the location, or "" for a folder of the server.
func (p location) storageName() string {
	if p.inStackVolume() {
		return p.volume.Common.Name()
	}
	return cmp.Or(p.volume.Existing, p.share)
}

// systemPaths matches server paths that hold no application data.
var systemPaths = regexp.MustCompile(`^/$|^/(dev|proc|sys|run|var/run)(/|$)|\.sock$`)

// mountsOf returns the location of each mount of the App (volumes, shares and server folders), sorted by the path in the container.
func mountsOf(a renderer.App) (all []location) {
	for _, v := range a.Volumes {
		if v.IsFile() {
			all = append(all, location{volume: v, folder: renderer.OnlyFile})
		} else if v.Common != nil || v.Existing != "" {
			all = append(all, location{volume: v, folder: path.Join("/", v.Subpath)})
		}
	}
	for _, device := range a.Devices {
		if source := path.Clean(device["source"]); app.IsHostPath(device) && !systemPaths.MatchString(source) {
			all = append(all, location{volume: renderer.Volume{Path: path.Clean(device["path"]), ReadOnly: app.IsTrue(device["readonly"])}, folder: source})
		}
	}
	for _, share := range a.Container.Options.Shares {
		all = append(all, location{volume: renderer.Volume{Path: share.Path, ReadOnly: share.ReadOnly}, folder: "/", share: share.String()})
	}
	for n, top := range all {
		all[n].shared = slices.ContainsFunc(a.Container.Options.Shared, func(v launcher.SharedVolume) bool { return v.Path == top.volume.Path })
	}
	slices.SortFunc(all, func(a, b location) int { return strings.Compare(a.volume.Path, b.volume.Path) })
	return all
}

// locationOf returns the location behind the container path at. It returns false if the path is not in any mount.
func locationOf(a renderer.App, at string) (location, bool) {
	for _, top := range slices.Backward(mountsOf(a)) { // backwards, so that the innermost mount wins
		if app.Within(at, top.volume.Path) {
			return location{top.volume, path.Join(top.folder, strings.TrimPrefix(at, top.volume.Path)), top.share, top.shared}, true
		}
	}
	return location{}, false
}

// remount is a path in a service's container (at) whose location differs before and after the change.
type remount struct {
	service  string
	at       string
	from, to location
	// before is the service's previous configuration, and old its observed instances.
	before  renderer.App
	old     inventory.App
	replica string // the key of the replica that mounts the new location
	dropped bool   // the new image no longer declares this VOLUME, and nothing is mounted there
}

// mountEdit holds the mounts of a service before and after a change.
type mountEdit struct {
	service     string
	replica     string       // the key of the replica whose new mounts are compared
	before, now renderer.App // see withReplicaVolumes
	old         inventory.App
	// The VOLUME paths that the old and the new image declare.
	declaredBefore, declaredNow []string
	startEmpty                  []string
	newMajor                    bool // the database gets a new major version, which may need an empty folder
}

// remounts returns the remounts that could cut the service off from its data. Paths listed in start_empty are skipped.
func (e mountEdit) remounts() (all []remount) {
	var dropped []remount // they come last, because a new mount below such a path is the more precise cause
	checked := slices.Clone(e.startEmpty)
	for _, top := range slices.Concat(mountsOf(e.before), mountsOf(e.now)) {
		at := top.volume.Path
		if slices.Contains(checked, at) {
			continue
		}
		checked = append(checked, at)

		m, changes := e.remountAt(at)
		leavesFolder := m.from.onServer() && !m.to.onServer()
		switch {
		case !changes, e.newMajor && !leavesFolder:
		case m.dropped:
			dropped = append(dropped, m)
		default:
			all = append(all, m)
		}
	}
	return append(all, dropped...)
}

// remountAt returns the remount for the path of an old or a new mount. It returns false if the path needs no check, in particular if the service
// finds the same files there as before.
func (e mountEdit) remountAt(at string) (remount, bool) {
	from, had := locationOf(e.before, at)
	to, has := locationOf(e.now, at)
	if !had && slices.Contains(e.declaredNow, at) {
		from, had = e.formerVolume(at)
	}

	m := remount{service: e.service, at: at, from: from, to: to, before: e.before, old: e.old, replica: e.replica}
	if !has {
		isLeft := from.isAnonymous() && !e.stillMounts(from)
		m.dropped = e.isDropped(at) && (isLeft || from.shared)
		return m, m.dropped
	}
	stays := from.storageName() == to.storageName() && from.folder == to.folder
	return m, had && !stays
}

// formerVolume handles an image that has moved its VOLUME to the path at. It returns the location of the previous VOLUME, or false if there is no
// such move to check.
func (e mountEdit) formerVolume(at string) (location, bool) {
	if slices.Contains(e.declaredBefore, at) {
		return location{}, false
	}

	for _, former := range e.declaredBefore {
		from, _ := locationOf(e.before, former)
		if !from.inStackVolume() || !e.isDropped(former) {
			continue
		}
		if app.Overlap(former, at) || slices.Contains(e.startEmpty, former) {
			continue
		}

		// A user who names the new volume, or mounts the old one elsewhere, is aware of the change.
		to, _ := locationOf(e.now, at)
		_, staysThere := locationOf(e.now, former)
		return from, to.isAnonymous() && (staysThere || !e.stillMounts(from))
	}
	return location{}, false
}

// isDropped reports whether the old image declares a VOLUME at the path and the new image does not.
func (e mountEdit) isDropped(at string) bool {
	return slices.Contains(e.declaredBefore, at) && !slices.Contains(e.declaredNow, at)
}

// stillMounts reports whether the service mounts the volume or share of p after the change, at any path.
func (e mountEdit) stillMounts(p location) bool {
	return slices.ContainsFunc(mountsOf(e.now), func(top location) bool { return top.storageName() == p.storageName() })
}

// shifted returns the old writable mounts whose volume is now mounted at a different path, while nothing is mounted at the old path.
func (e mountEdit) shifted() (all []location) {
	for _, top := range mountsOf(e.before) {
		_, has := locationOf(e.now, top.volume.Path)
		if !has && !top.onServer() && !top.volume.ReadOnly && e.stillMounts(top) {
			all = append(all, top)
		}
	}
	return all
}

// String describes the location.
func (p location) String() string {
	switch {
	case p.onServer():
		return "the server's " + p.folder
	case p.share != "":
		return "the share " + p.share
	}
	return "volume " + p.storageName()
}
