package space

import (
	"cmp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// serverState holds the objects that were read from the server.
type serverState struct {
	project     string
	volumes     []volume
	images      []incus.Image
	lockProject string
	profiles    []lease.Stored

	// These cover all projects, which may share their volumes and images.
	owners     map[string]bool // the stacks and Apps that have instances
	imageUsers map[string]int  // the instances and the snapshots that need each image
	isPartial  bool            // a node is offline, so the two may lack something

	unsettled map[string]bool // the owners whose lock an apply has
}

type volume struct {
	incus.StorageVolume
	pool, node string
	bytes      *uint64
	points     []string // the names of its restore points
	images     []string // that each of them needs
	pointOwner string
	seedOwner  string // set if the whole volume belongs to a restore point of a cluster
	original   string // set for a spare, which a restore has left
}

// ownerOf returns "" for a volume of the user. A spare has no tags, and belongs to the owner of its original.
func (f serverState) ownerOf(v volume) string {
	if v.original != "" {
		at := slices.IndexFunc(f.volumes, func(other volume) bool { return other.Name == v.original })
		if at < 0 {
			return v.pointOwner
		}
		v = f.volumes[at]
	}
	return cmp.Or(v.Config[app.KeyStack], v.Config[app.KeyApp], v.seedOwner)
}

// isGone reports whether a stack or an App was destroyed.
func (f serverState) isGone(owner string) bool {
	return !f.isPartial && !f.owners[owner] && !f.unsettled[owner]
}

// isLeftVolume is false as long as the owner exists. It may need a volume that nothing mounts: for a service that is switched off, or as its way back.
func (f serverState) isLeftVolume(v volume) bool {
	return f.ownerOf(v) != "" && len(v.UsedBy) == 0 && f.isGone(f.ownerOf(v))
}

// isLeftImage reports whether an image was downloaded, and only volumes that are left over need it.
func (f serverState) isLeftImage(i incus.Image) bool {
	isUsers := slices.ContainsFunc(i.Aliases, func(alias incus.ImageAliasName) bool { return !image.IsKeptBy(alias) })
	if f.isPartial || isUsers || i.UpdateSource == nil {
		return false
	}

	users := f.imageUsers[i.Fingerprint]
	for _, v := range f.volumes {
		for _, needed := range v.images {
			if needed == i.Fingerprint && f.isLeftVolume(v) {
				users--
			}
		}
	}
	return users == 0
}

// isDeserted reports whether the server has no workload, and no apply creates one.
func (f serverState) isDeserted() bool {
	return !f.isPartial && len(f.owners) == 0 && !slices.ContainsFunc(f.profiles, func(p lease.Stored) bool { return p.Held })
}

// isLeftProfile takes the owner of a history; empty for a lock, and for the history of another project.
func (f serverState) isLeftProfile(owner string) bool {
	if owner == "" {
		return f.isDeserted()
	}
	return f.isGone(owner)
}
