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
	volume          renderer.Volume // for a share or a server folder, only Path and ReadOnly are set
	folder          string          // the path within the volume, the share or the server's file system
	networkShare    string          // empty unless the location is on a network share
	inSharedStorage bool            // the location is in shared storage
}

// inStackVolume reports whether the location is in a volume that the stack manages.
func (l location) inStackVolume() bool { return l.volume.Common != nil }

// isAnonymous reports whether the location is in a volume that the Compose files do not name, such as a VOLUME of the image. That rules out a volume
// with a Docker name (Named), and one that stands in for a bind mount: of a server folder (Folder), of a local folder (Mode), or of a file.
func (l location) isAnonymous() bool {
	return l.inStackVolume() && l.volume.Common.Named == "" && l.volume.Common.Folder == "" && l.volume.Mode == "" && !l.volume.IsFile()
}

// isServerFolder reports whether the location is a folder of the server.
func (l location) isServerFolder() bool { return l.volume.Name == "" && l.networkShare == "" }

// storageName returns the name of the volume or share that contains the location, or "" for a folder of the server.
func (l location) storageName() string {
	if l.inStackVolume() {
		return l.volume.Common.Name()
	}
	return cmp.Or(l.volume.Existing, l.networkShare)
}

// systemPaths matches server paths that hold no application data.
var systemPaths = regexp.MustCompile(`^/$|^/(dev|proc|sys|run|var/run)(/|$)|\.sock$`)

// mountsOf returns the location of each mount of the App (volumes, shares and server folders), sorted by the path in the container.
func mountsOf(a renderer.App) (all []location) {
	for _, v := range a.Volumes {
		if v.IsFile() {
			all = append(all, location{volume: v, folder: renderer.OnlyFile}) // the volume holds a single file, at this path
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
		all = append(all, location{volume: renderer.Volume{Path: share.Path, ReadOnly: share.ReadOnly}, folder: "/", networkShare: share.String()})
	}
	for n, mount := range all {
		hasSamePath := func(v launcher.SharedVolume) bool { return v.Path == mount.volume.Path }
		all[n].inSharedStorage = slices.ContainsFunc(a.Container.Options.SharedVolumes, hasSamePath)
	}
	slices.SortFunc(all, func(a, b location) int { return strings.Compare(a.volume.Path, b.volume.Path) })
	return all
}

// locationOf returns the location behind the container path at. It returns false if the path is not in any mount.
func locationOf(a renderer.App, at string) (location, bool) {
	for _, mount := range slices.Backward(mountsOf(a)) { // backwards, so that the innermost mount wins
		if app.PathIsWithin(at, mount.volume.Path) {
			return location{mount.volume, path.Join(mount.folder, strings.TrimPrefix(at, mount.volume.Path)), mount.networkShare, mount.inSharedStorage}, true
		}
	}
	return location{}, false
}

// remount is a path in a service's container (mountPath) whose location differs before and after the change.
type remount struct {
	service   string
	mountPath string
	from, to  location
	// oldApp is the service's previous configuration, and oldInstances its observed instances.
	oldApp          renderer.App
	oldInstances    inventory.App
	replica         string // the key of the replica that mounts the new location
	isDroppedVolume bool   // the new image no longer declares this VOLUME, and nothing is mounted there
}

// mountEdit holds the mounts of a service before and after a change.
type mountEdit struct {
	service        string
	replica        string       // the key of the replica whose new mounts are compared
	oldApp, newApp renderer.App // with the per-replica volumes described like volumes of the stack
	oldInstances   inventory.App
	// The VOLUME paths that the old and the new image declare.
	oldImageVolumes, newImageVolumes []string
	startEmpty                       []string // the paths at which the user allows the service to start without its data
	changesMajorVersion              bool     // the database gets a new major version, which may need an empty folder
}

// remounts returns the remounts that could cut the service off from its data. Paths listed in start_empty are skipped.
func (e mountEdit) remounts() (all []remount) {
	var dropped []remount // they come last, because a new mount below such a path is the more precise cause
	checked := slices.Clone(e.startEmpty)
	for _, mount := range slices.Concat(mountsOf(e.oldApp), mountsOf(e.newApp)) {
		at := mount.volume.Path
		if slices.Contains(checked, at) {
			continue
		}
		checked = append(checked, at)

		m, changes := e.remountAt(at)
		leavesFolder := m.from.isServerFolder() && !m.to.isServerFolder()
		switch {
		// A database with a new major version is expected to start on new storage. It is still checked if it moves from a server folder to other storage.
		case !changes, e.changesMajorVersion && !leavesFolder:
		case m.isDroppedVolume:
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
	from, wasMounted := locationOf(e.oldApp, at)
	to, isMounted := locationOf(e.newApp, at)
	// The path is a new VOLUME of the image, which may replace an old VOLUME at another path.
	if !wasMounted && slices.Contains(e.newImageVolumes, at) {
		from, wasMounted = e.formerVolume(at)
	}

	m := remount{service: e.service, mountPath: at, from: from, to: to, oldApp: e.oldApp, oldInstances: e.oldInstances, replica: e.replica}
	if !isMounted {
		// Nothing is mounted at the path any more. That only matters if the image has dropped a VOLUME whose data stays behind.
		isLeftBehind := from.isAnonymous() && !e.stillMounts(from)
		m.isDroppedVolume = e.isDropped(at) && (isLeftBehind || from.inSharedStorage)
		return m, m.isDroppedVolume
	}
	stays := from.storageName() == to.storageName() && from.folder == to.folder
	return m, wasMounted && !stays
}

// formerVolume handles an image that has moved its VOLUME to the path at. It returns the location of the previous VOLUME, or false if there is no
// such move to check.
func (e mountEdit) formerVolume(at string) (location, bool) {
	if slices.Contains(e.oldImageVolumes, at) {
		return location{}, false
	}

	for _, former := range e.oldImageVolumes {
		from, _ := locationOf(e.oldApp, former)
		if !from.inStackVolume() || !e.isDropped(former) {
			continue
		}
		if app.PathsOverlap(former, at) || slices.Contains(e.startEmpty, former) {
			continue
		}

		// A user who names the new volume, or moves the old one to another path, is aware of the change. An old volume that just stays at its path
		// shows no such awareness.
		to, _ := locationOf(e.newApp, at)
		_, staysThere := locationOf(e.newApp, former)
		return from, to.isAnonymous() && (staysThere || !e.stillMounts(from))
	}
	return location{}, false
}

// isDropped reports whether the old image declares a VOLUME at the path and the new image does not.
func (e mountEdit) isDropped(at string) bool {
	return slices.Contains(e.oldImageVolumes, at) && !slices.Contains(e.newImageVolumes, at)
}

// stillMounts reports whether the service mounts the volume or share of old after the change, at any path.
func (e mountEdit) stillMounts(old location) bool {
	return slices.ContainsFunc(mountsOf(e.newApp), func(mount location) bool { return mount.storageName() == old.storageName() })
}

// mountsAtNewPath returns the old writable mounts whose volume is now mounted at a different path, while nothing is mounted at the old path.
func (e mountEdit) mountsAtNewPath() (all []location) {
	for _, mount := range mountsOf(e.oldApp) {
		_, has := locationOf(e.newApp, mount.volume.Path)
		if !has && !mount.isServerFolder() && !mount.volume.ReadOnly && e.stillMounts(mount) {
			all = append(all, mount)
		}
	}
	return all
}

// String describes the location.
func (l location) String() string {
	switch {
	case l.isServerFolder():
		return "the server's " + l.folder
	case l.networkShare != "":
		return "the share " + l.networkShare
	}
	return "volume " + l.storageName()
}
