package stack

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// place is a folder or a file in a volume, or on the server.
type place struct {
	volume renderer.Volume // for a place on the server, it has only Path and ReadOnly
	folder string          // in the volume, or on the server
}

func (p place) inStack() bool { return p.volume.Common != nil }

func (p place) onServer() bool { return p.volume.Name == "" }

// holder returns the name of the volume; empty on the server.
func (p place) holder() string {
	if p.inStack() {
		return p.volume.Common.Name()
	}
	return p.volume.Existing
}

// ofSystem matches the paths of the server that have no data of an application.
var ofSystem = regexp.MustCompile(`^/$|^/(dev|proc|sys|run|var/run)(/|$)|\.sock$`)

// mountsOf returns the top of each volume of an App, and of each of its folders of the server.
func mountsOf(a renderer.App) (all []place) {
	for _, v := range a.Volumes {
		if v.IsFile() {
			all = append(all, place{v, renderer.OnlyFile})
		} else if v.Common != nil || v.Existing != "" {
			all = append(all, place{v, path.Join("/", v.Subpath)})
		}
	}
	for _, device := range a.Devices {
		if source := path.Clean(device["source"]); app.OfItsHost(device) && !ofSystem.MatchString(source) {
			all = append(all, place{renderer.Volume{Path: path.Clean(device["path"]), ReadOnly: app.IsTrue(device["readonly"])}, source})
		}
	}
	slices.SortFunc(all, func(a, b place) int { return strings.Compare(a.volume.Path, b.volume.Path) })
	return all
}

// placeOf returns where an App has a path. It reports false unless that is in one of mountsOf.
func placeOf(a renderer.App, at string) (place, bool) {
	for _, top := range slices.Backward(mountsOf(a)) { // a path follows its parents
		if within(at, top.volume.Path) {
			return place{top.volume, path.Join(top.folder, strings.TrimPrefix(at, top.volume.Path))}, true
		}
	}
	return place{}, false
}

func within(name, folder string) bool { return strings.HasPrefix(name+"/", folder+"/") }

// overlap reports whether two folders have files in common.
func overlap(a, b string) bool { return within(a, b) || within(b, a) }

// move is a path of a service that a change gives another place.
type move struct {
	service  string
	at       string
	from, to place
	before   renderer.App
	old      inventory.App
}

// findMoves returns the moves that could leave data behind.
func (w *Work) findMoves() (all []move) {
	for _, want := range w.Deployment.Services {
		now, service := w.now[want.App.Name], want.App.Config[app.KeyService]
		if now == nil || now.record == nil || w.restores() || len(w.Unread) > 0 || len(want.ReplicaList()) == 0 {
			continue
		}
		before, checked := now.record.Config.load().App, slices.Clone(w.Overrides[service].StartEmpty)
		for _, top := range slices.Concat(mountsOf(before), mountsOf(want.App)) {
			at := top.volume.Path
			from, had := placeOf(before, at)
			to, has := placeOf(want.App, at)
			stays := from.holder() == to.holder() && from.folder == to.folder
			leavesFolder := from.onServer() && !to.onServer()
			startsAnew := w.majors[service] && !leavesFolder // a new major version of a database may need an empty place
			if had && has && !stays && !startsAnew && !slices.Contains(checked, at) {
				all = append(all, move{service, at, from, to, before, now.Seen})
			}
			checked = append(checked, at)
		}
	}
	return all
}
