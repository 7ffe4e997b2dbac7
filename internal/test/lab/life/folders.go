package life

import (
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file has the edits and the rules for adopted folders and for shares.

const sharePath = "/nas"

func (l *life) album() string { return l.ServerFolder + AlbumSuffix }

func (l *life) albumRows() string {
	return l.server.Folder(path.Join("..", path.Base(l.album()), rowsFile))
}

func (l *life) mountsAlbum(i incus.Instance) bool {
	for _, device := range i.Devices {
		if device["source"] == l.album() && device["readonly"] != "true" {
			return true
		}
	}
	return false
}

// adopt also removes the argument again, which the plan must refuse once the volume has served.
func adopt(_ *life, w *workload) string {
	if !w.hasMountOf(albumFolder) {
		return ""
	}
	w.adopts = !w.adopts
	if w.adopts {
		return "it adopts its folder"
	}
	return "it no longer adopts its folder"
}

// hasAdopted reports whether a workload has the volume after its next apply. While it is stopped, the adoption waits.
func (l *life) hasAdopted(w *workload) bool {
	if started := l.fallback[w.key()]; w.stopped && started != nil && l.applied[w.key()] != nil {
		return started.adopts
	}
	return w.adopts
}

func mountShare(l *life, w *workload) string {
	s := l.drawPlace(w, sharePath)
	if s == nil || w.kind != stackType || !l.HasNAS {
		return ""
	}
	s.mounts = append(s.mounts, mount{source: share, path: sharePath})
	return s.name + " mounts a share"
}

// adoptedFolderStays: while no instance mounts the folder, nothing changes it.
func (l *life) adoptedFolderStays(c Command, before, after sight) {
	mounted := slices.ContainsFunc(slices.Concat(before.instances, after.instances), l.mountsAlbum)
	wanted := slices.ContainsFunc(l.home.workloads, func(w *workload) bool { return w.hasMountOf(albumFolder) && !w.adopts })
	if !mounted && !wanted && before.album != after.album {
		l.t.Errorf("the apply of %q has changed the adopted folder from %q to %q", c.Target, before.album, after.album)
	}
}

// sharesAreNamed: a plan that takes a restore point says that it lacks the share.
func (l *life) sharesAreNamed(run Run) {
	for _, w := range l.home.workloads {
		isNamed := slices.ContainsFunc(run.Planned, func(m Message) bool {
			return m.Resource == w.key() && strings.Contains(m.Text, "the share //nas/media")
		})
		takesPoint := slices.ContainsFunc(run.Planned, func(m Message) bool {
			return m.Resource == w.key() && strings.Contains(m.Text, "for a restore point")
		})
		if takesPoint && !isNamed && !run.refused() && w.resting == "" && w.hasMountOf(share) {
			l.t.Errorf("the plan of %s doesn't say that no rollback restores its share", w.name)
		}
	}
}
