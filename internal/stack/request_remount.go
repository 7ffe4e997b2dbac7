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

// location is a folder or a file in a volume, on a share or on the server.
type location struct {
	volume renderer.Volume // outside volumes, it has only Path and ReadOnly
	folder string          // in the volume, on the share or on the server
	share  string
	shared bool // it is in shared_storage
}

func (p location) inStack() bool { return p.volume.Common != nil }

// isAnonymous reports whether the files have no name for the volume. A folder's volume has a mode.
func (p location) isAnonymous() bool {
	return p.inStack() && p.volume.Common.Named == "" && p.volume.Common.Folder == "" && p.volume.Mode == "" && !p.volume.IsFile()
}

func (p location) onServer() bool { return p.volume.Name == "" && p.share == "" }

// holder returns the name of the volume or the share; empty on the server.
func (p location) holder() string {
	if p.inStack() {
		return p.volume.Common.Name()
	}
	return cmp.Or(p.volume.Existing, p.share)
}

// ofSystem matches the paths of the server that have no data of an application.
var ofSystem = regexp.MustCompile(`^/$|^/(dev|proc|sys|run|var/run)(/|$)|\.sock$`)

// mountsOf returns the top of each volume of an App, and of each of its shares and folders of the server.
func mountsOf(a renderer.App) (all []location) {
	for _, v := range a.Volumes {
		if v.IsFile() {
			all = append(all, location{volume: v, folder: renderer.OnlyFile})
		} else if v.Common != nil || v.Existing != "" {
			all = append(all, location{volume: v, folder: path.Join("/", v.Subpath)})
		}
	}
	for _, device := range a.Devices {
		if source := path.Clean(device["source"]); app.IsHostPath(device) && !ofSystem.MatchString(source) {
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

// locationOf returns where an App has a path. It reports false unless that is in one of mountsOf.
func locationOf(a renderer.App, at string) (location, bool) {
	for _, top := range slices.Backward(mountsOf(a)) { // a path follows its parents
		if app.Within(at, top.volume.Path) {
			return location{top.volume, path.Join(top.folder, strings.TrimPrefix(at, top.volume.Path)), top.share, top.shared}, true
		}
	}
	return location{}, false
}

// remount is a path of a service that a change gives another location.
type remount struct {
	service  string
	at       string
	from, to location
	before   renderer.App
	old      inventory.App
	replica  string // the one that gets to
	dropped  bool   // the image has dropped this VOLUME, and nothing takes its place
}

// edit holds the mounts of a service before and after a change.
type edit struct {
	service     string
	replica     string       // the one that has now
	before, now renderer.App // see withVolumesOf
	old         inventory.App
	// The VOLUME paths of its old and its new image.
	declaredBefore, declaredNow []string
	startEmpty                  []string
	newMajor                    bool // of a database, which may need an empty folder
}

// remounts returns those that could leave data behind.
func (e edit) remounts() (all []remount) {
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

// remountAt reports false if the software finds at a path what it has found there before. The path is the top of an old or a new mount.
func (e edit) remountAt(at string) (remount, bool) {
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
	stays := from.holder() == to.holder() && from.folder == to.folder
	return m, had && !stays
}

// formerVolume returns the location of the VOLUME that a new VOLUME of the image replaces.
func (e edit) formerVolume(at string) (location, bool) {
	if slices.Contains(e.declaredBefore, at) {
		return location{}, false
	}

	for _, former := range e.declaredBefore {
		from, _ := locationOf(e.before, former)
		if !from.inStack() || !e.isDropped(former) {
			continue
		}
		if app.Overlap(former, at) || slices.Contains(e.startEmpty, former) {
			continue
		}

		// A user who names the new volume, or mounts the old one elsewhere, knows of the change.
		to, _ := locationOf(e.now, at)
		_, staysThere := locationOf(e.now, former)
		return from, to.isAnonymous() && (staysThere || !e.stillMounts(from))
	}
	return location{}, false
}

func (e edit) isDropped(at string) bool {
	return slices.Contains(e.declaredBefore, at) && !slices.Contains(e.declaredNow, at)
}

func (e edit) stillMounts(p location) bool {
	return slices.ContainsFunc(mountsOf(e.now), func(top location) bool { return top.holder() == p.holder() })
}

// shifted returns the writable mounts whose volume the service gets at another path, while nothing takes their place.
func (e edit) shifted() (all []location) {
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
	return "volume " + p.holder()
}
