package life

import (
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file contains the edits and invariants for adopted folders and network shares. A stack adopts a folder on the server by listing it in
// adopt_folders: the provider copies the folder into a volume and mounts the volume instead. The "album" is the folder that the test adopts.

// sharePath is the path at which a service mounts the network share.
const sharePath = "/nas"

// albumPath returns the path of the album folder on the server.
func (l *life) albumPath() string { return l.ServerFolder + AlbumSuffix }

// albumRows returns the content of the album's data file.
func (l *life) albumRows() string {
	return l.server.Folder(path.Join("..", path.Base(l.albumPath()), rowsFile))
}

// mountsAlbum reports whether an instance has a writable mount of the album folder itself.
func (l *life) mountsAlbum(i incus.Instance) bool {
	for _, device := range i.Devices {
		if device["source"] == l.albumPath() && device["readonly"] != "true" {
			return true
		}
	}
	return false
}

// toggleAdoption is an edit that adds the album to adopt_folders or removes it. The plan must reject the removal once the volume has been in use.
func toggleAdoption(_ *life, w *workload) string {
	if !w.hasMountOf(albumFolder) {
		return ""
	}
	w.adopts = !w.adopts
	if w.adopts {
		return "it adopts its folder"
	}
	return "it no longer adopts its folder"
}

// hasAdopted reports whether the workload will have a volume in place of the folder after its next apply. For a stopped workload, the adoption is
// postponed until it starts again.
func (l *life) hasAdopted(w *workload) bool {
	if started := l.fallback[w.key()]; w.stopped && started != nil && l.applied[w.key()] != nil {
		return started.adopts
	}
	return w.adopts
}

// mountShare is an edit that mounts the network share in a service.
func mountShare(l *life, w *workload) string {
	s := l.randomServiceForMount(w, sharePath)
	if s == nil || w.kind != stackType || !l.HasNAS {
		return ""
	}
	s.mounts = append(s.mounts, mount{source: share, path: sharePath})
	return s.name + " mounts a share"
}

// checkAdoptedFolderUnchanged checks that an apply leaves the original folder unchanged while no instance mounts it.
func (l *life) checkAdoptedFolderUnchanged(c Command, before, after observation) {
	mounted := slices.ContainsFunc(slices.Concat(before.instances, after.instances), l.mountsAlbum)
	wanted := slices.ContainsFunc(l.home.workloads, func(w *workload) bool { return w.hasMountOf(albumFolder) && !w.adopts })
	if !mounted && !wanted && before.albumContent != after.albumContent {
		l.t.Errorf("the apply of %q has changed the adopted folder from %q to %q", c.Target, before.albumContent, after.albumContent)
	}
}
