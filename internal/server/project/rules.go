// Package project predicts what the restrictions and limits of an Incus project refuse. It sends no requests. It knows only the rules that
// Incus 6.0 and 7.0 have in common, so Incus may still refuse more.
package project

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Rules are the settings of a project. The zero value allows everything.
type Rules incus.Project

// Restricted reports whether the project's restricted.* keys apply.
func (r Rules) Restricted() bool { return app.IsTrue(r.Config["restricted"]) }

// Limited reports whether the project has a limits.* key.
func (r Rules) Limited() bool {
	for key := range r.Config {
		if app.IsLimit(key) {
			return true
		}
	}
	return false
}

// AllowsAnyVolume reports whether a small volume can't break a rule: the project allows such disks, and counts no space.
func (r Rules) AllowsAnyVolume() bool {
	for key := range r.Config {
		if strings.HasPrefix(key, "limits.disk") {
			return false
		}
	}
	return !r.Restricted() || r.Config["restricted.devices.disk"] != "block"
}

// blocks reports whether a restriction that blocks by default is in force.
func (r Rules) blocks(key string) bool { return r.Restricted() && r.Config[key] != "allow" }

// list returns the entries of a comma-separated restriction; nil if it doesn't apply.
func (r Rules) list(key string) []string {
	if !r.Restricted() || r.Config[key] == "" {
		return nil
	}
	entries := strings.Split(r.Config[key], ",")
	for n := range entries {
		entries[n] = strings.TrimSpace(entries[n])
	}
	return entries
}

// lists reports whether a comma-separated restriction allows a value.
func (r Rules) lists(key, value string) bool {
	entries := r.list(key)
	return entries == nil || slices.Contains(entries, value)
}

// forbid returns the error for something that a key of the project forbids.
func (r Rules) forbid(what, key string) error {
	return fmt.Errorf("project %q forbids %s. To allow this, change %s on the project", r.Name, what, key)
}

// AllowsInstanceSnapshots reports whether instances may have snapshots.
func (r Rules) AllowsInstanceSnapshots() bool { return !r.blocks("restricted.snapshots") }

// CheckSnapshots returns an error if the project's volumes can't have snapshots.
func (r Rules) CheckSnapshots() error {
	// Without features.storage.volumes, the volumes belong to the default project.
	if !r.blocks("restricted.snapshots") || !app.IsTrue(r.Config["features.storage.volumes"]) {
		return nil
	}
	return fmt.Errorf("project %q forbids snapshots. To allow them, run `incus project set %[1]s restricted.snapshots=allow`", r.Name)
}

// LowLevelKey returns the restriction of low-level settings for an instance type.
func LowLevelKey(vm bool) string {
	if vm {
		return "restricted.virtual-machines.lowlevel"
	}
	return "restricted.containers.lowlevel"
}

// ProtectsVolatileKeys reports whether Incus refuses changes to volatile.* keys. A limit is enough for that, even without `restricted`.
func (r Rules) ProtectsVolatileKeys(vm bool) bool {
	return (r.Restricted() || r.Limited()) && r.Config[LowLevelKey(vm)] != "allow"
}

const imageServersKey = "restricted.images.servers"

// CheckImageServer returns an error if the project may not download images from the server at a URL.
func (r Rules) CheckImageServer(server string) error {
	if u, err := url.Parse(server); err == nil && server != "" && !r.lists(imageServersKey, u.Host) {
		return r.forbid("images from "+u.Host, imageServersKey)
	}
	return nil
}

// CheckDownloadedImages returns an error if a release of Incus may refuse to create instances from an image that it already has. Incus 7.0.1
// and 7.3 to 7.5.1 compare the empty server name of such an image with the allowed servers. Incus 7.0.2 doesn't, but no extension tells that.
func (r Rules) CheckDownloadedImages(server *incus.Server) error {
	isFixed := server.HasExtension(incus.RecommendedExtension) && !server.IsPastLTS()
	if r.lists(imageServersKey, "") || isFixed {
		return nil
	}

	advice := "unset the key"
	if !server.IsPastLTS() {
		advice += " or use Incus " + server.Recommended()
	}
	return fmt.Errorf("project %q has %s, so Incus %s may refuse to create instances from images that it has already downloaded. If it does, %s",
		r.Name, imageServersKey, server.Environment.ServerVersion, advice)
}

// CheckTargeting returns an error if only administrators may choose the node of an instance.
func (r Rules) CheckTargeting() error {
	if !r.blocks("restricted.cluster.target") {
		return nil
	}
	return r.forbid("this client to choose the node of an instance", "restricted.cluster.target")
}

// CheckNode returns an error if the project may not use a node, which is in the given cluster groups.
func (r Rules) CheckNode(name string, groups []string) error {
	const key = "restricted.cluster.groups"
	if r.list(key) == nil || slices.ContainsFunc(groups, func(group string) bool { return r.lists(key, group) }) {
		return nil
	}
	return r.forbid("node "+name, key)
}

// CheckPool returns an error if the project may not use a storage pool.
func (r Rules) CheckPool(pool string) error {
	const key = "restricted.storage-pools.access"
	if r.lists(key, pool) {
		return nil
	}
	return r.forbid(fmt.Sprintf("storage pool %q", pool), key)
}

// value returns the value of a restriction, or its default.
func (r Rules) value(key, byDefault string) string { return cmp.Or(r.Config[key], byDefault) }
