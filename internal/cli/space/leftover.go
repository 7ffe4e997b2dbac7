package space

import (
	"cmp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// This file decides which volumes, images and profiles are left over from destroyed workloads. The user is told how to delete them for good, so
// nothing counts as left over while its owner (a stack or an App) may still exist.

// serverState holds the objects that were read from the server.
type serverState struct {
	project     string
	volumes     []volume
	images      []incus.Image
	lockProject string
	profiles    []lease.Stored // the Incus profiles in which the provider stores locks and version histories

	// These fields cover all Incus projects, because projects can share volumes and images.
	hasInstances   map[string]bool // by name of stack or App
	imageUsers     map[string]int  // number of instances and snapshots that need each image, by fingerprint
	hasOfflineNode bool            // a node is offline, so hasInstances and imageUsers may be incomplete

	isLocked map[string]bool // by name of stack or App: its lock is held, for example by an apply
}

// volume is a storage volume with its size and its restore points (the snapshots that the provider can roll back to).
type volume struct {
	incus.StorageVolume
	pool, node    string
	bytes         *uint64  // nil if the size is unknown
	restorePoints []string // the names of its restore points
	pointImages   []string // fingerprints of the images that the restore points need, once per restore point
	pointOwner    string   // the stack or App that the restore points belong to
	seedOwner     string   // set if the whole volume, not a snapshot, is part of a clustered App's restore point: that point's owner
	originalName  string   // set for a spare, a volume that only keeps another volume's snapshots after a restore: that volume's name
}

// ownerOf returns the stack or App that a volume belongs to, or "" if the user has created the volume. A spare has no owner tags, so it belongs to
// the owner of its original or, if that is gone, to the owner of its restore points.
func (s serverState) ownerOf(v volume) string {
	if v.originalName != "" {
		at := slices.IndexFunc(s.volumes, func(other volume) bool { return other.Name == v.originalName })
		if at < 0 {
			return v.pointOwner
		}
		v = s.volumes[at]
	}
	return cmp.Or(v.Config[app.KeyStack], v.Config[app.KeyApp], v.seedOwner)
}

// isDestroyed reports whether a stack or an App is certainly gone. An offline node could hide its instances, and an apply could be creating them.
func (s serverState) isDestroyed(owner string) bool {
	return !s.hasOfflineNode && !s.hasInstances[owner] && !s.isLocked[owner]
}

// isLeftoverVolume reports whether a volume is unmounted and its owner was destroyed. An existing owner may still need an unmounted volume, for a
// disabled service or for a rollback.
func (s serverState) isLeftoverVolume(v volume) bool {
	return s.ownerOf(v) != "" && len(v.UsedBy) == 0 && s.isDestroyed(s.ownerOf(v))
}

// isLeftoverImage reports whether an image was downloaded, has no alias from the user, and is needed by nothing except leftover volumes.
func (s serverState) isLeftoverImage(i incus.Image) bool {
	// IsKeepAlias recognizes the aliases that the provider itself has created.
	hasUserAlias := slices.ContainsFunc(i.Aliases, func(alias incus.ImageAliasName) bool { return !image.IsKeepAlias(alias) })
	if s.hasOfflineNode || hasUserAlias || i.UpdateSource == nil { // only a downloaded image has an UpdateSource
		return false
	}

	// Don't count the restore points of leftover volumes as users, because they are deleted with their volumes.
	users := s.imageUsers[i.Fingerprint]
	for _, v := range s.volumes {
		for _, needed := range v.pointImages {
			if needed == i.Fingerprint && s.isLeftoverVolume(v) {
				users--
			}
		}
	}
	return users == 0
}

// hasNoWorkloads reports whether the server has no workloads, and no held lock, whose apply could be creating one.
func (s serverState) hasNoWorkloads() bool {
	return !s.hasOfflineNode && len(s.hasInstances) == 0 && !slices.ContainsFunc(s.profiles, func(p lease.Stored) bool { return p.Held })
}

// isLeftoverProfile reports whether a profile is left over. owner is the workload whose version history the profile stores. It is empty for a lock
// and for a history from another project, which are left over only once the server has no workloads at all.
func (s serverState) isLeftoverProfile(owner string) bool {
	if owner == "" {
		return s.hasNoWorkloads()
	}
	return s.isDestroyed(owner)
}
