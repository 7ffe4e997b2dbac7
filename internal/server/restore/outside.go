package restore

import (
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file decides which volumes are left out when a restore point is taken, and which volumes keep their current data when the user returns to a
// restore point. It does no I/O.

// isExcluded reports whether the restore point of apps must leave v out, because restoring v would discard the data of others who use it. stored is v
// as read from the server.
func (v Volume) isExcluded(stored *volume.Stored, apps []inventory.App) bool {
	if v.isExternal { // declared as external in a Compose file
		return true
	}
	return v.Shared && len(otherUsers(stored, apps)) > 0
}

// otherUsers returns the names of the instances that use v and belong to none of the given Apps.
func otherUsers(v *volume.Stored, apps []inventory.App) []string {
	var names []string
	for _, user := range v.UsedBy {
		u, err := url.Parse(user)
		if err != nil || !strings.Contains(u.Path, "/instances/") {
			continue
		}
		name := path.Base(u.Path)
		if !slices.ContainsFunc(apps, func(a inventory.App) bool { return slices.Contains(a.Names(), name) }) {
			names = append(names, name)
		}
	}
	return names
}

// leavesUnchanged reports whether a return to p keeps the current data of v. If it reports false, p must have a snapshot of v.
func (p Point) leavesUnchanged(v Volume) bool {
	if v.isExternal { // declared as external in a Compose file
		return true
	}
	if slices.ContainsFunc(p.Volumes, v.sameAs) {
		return false
	}

	// These volumes can be newer than p: earlier releases had no volumes for single files, and a folder of the server is in no restore point from
	// before a volume replaced it (see adopt_folders).
	if v.isSingleFile || v.replacesFolder {
		return true
	}

	// A shared volume gets no snapshot if the replicas are updated one by one (p isn't joint), or if instances of other Apps use it, which is
	// possible for an unmanaged volume.
	if v.Shared && (v.IsUnmanaged || !p.IsJoint) {
		return true
	}

	// A backup lacks the volumes that the user has excluded from it. Package recovery rejects a backup that lacks any other volume.
	recorded, hadApp := p.App(v.App)
	belongsToOwner := v.App == p.Owner || (hadApp && !recorded.Upstream)
	return p.Reason == Backup && belongsToOwner
}
