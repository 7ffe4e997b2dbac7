package restore

import (
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file decides, without I/O, which volumes a restore point leaves out, and which a return to it leaves as they are.

// isOutside reports whether the restore point of some Apps leaves a volume out. A return would take data from others who use it.
func (v Volume) isOutside(have *volume.Stored, apps []inventory.App) bool {
	if v.external {
		return true
	}
	return v.Shared && len(outsiders(have, apps)) > 0
}

// outsiders returns the instances that use a volume, apart from those of the given Apps.
func outsiders(v *volume.Stored, apps []inventory.App) []string {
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

// spares reports whether a return to the restore point leaves a volume as it is.
func (p Point) spares(v Volume) bool {
	if v.external {
		return true
	}
	if slices.ContainsFunc(p.Volumes, v.is) {
		return false
	}

	// Earlier releases had no volumes for single files, and no restore point has a folder before its adoption.
	if v.file || v.adopted {
		return true
	}

	// An update of single replicas takes no snapshot of a shared volume, and no update takes one of a volume that other instances use.
	if v.Shared && (v.Existing || !p.Joint) {
		return true
	}

	// A backup lacks what the user has excluded. Package recovery refuses one that lacks any other volume.
	then, had := p.App(v.App)
	ofOwner := v.App == p.Owner || (had && !then.Upstream)
	return p.Reason == Backup && ofOwner
}
