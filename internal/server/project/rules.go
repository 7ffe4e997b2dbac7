// Package project predicts which requests the restrictions and limits of an Incus project would reject, so that a plan can report them. It sends no
// requests. It only knows the rules that Incus 6.0 and 7.0 have in common, so Incus may still reject more.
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

// Rules checks planned changes against the settings of a project. The zero value allows everything.
type Rules incus.Project

// Restricted reports whether the project's restricted.* keys apply.
func (r Rules) Restricted() bool { return app.IsTrue(r.Config["restricted"]) }

// HasLimits reports whether the project has a limits.* key.
func (r Rules) HasLimits() bool {
	for key := range r.Config {
		if app.IsLimit(key) {
			return true
		}
	}
	return false
}

// AllowsAnyVolume reports whether a small volume can be added without violating a rule: the project allows such disks and has no disk limit.
func (r Rules) AllowsAnyVolume() bool {
	for key := range r.Config {
		if strings.HasPrefix(key, "limits.disk") {
			return false
		}
	}
	return !r.Restricted() || r.Config["restricted.devices.disk"] != "block"
}

// blocks reports whether a restriction is in force, for keys whose default is "block".
func (r Rules) blocks(key string) bool { return r.Restricted() && r.Config[key] != "allow" }

// allowList returns the entries of a comma-separated restriction, or nil if the restriction does not apply.
func (r Rules) allowList(key string) []string {
	if !r.Restricted() || r.Config[key] == "" {
		return nil
	}
	entries := strings.Split(r.Config[key], ",")
	for n := range entries {
		entries[n] = strings.TrimSpace(entries[n])
	}
	return entries
}

// allows reports whether a comma-separated restriction allows a value.
func (r Rules) allows(key, value string) bool {
	entries := r.allowList(key)
	return entries == nil || slices.Contains(entries, value)
}

// forbiddenError returns an error that names the forbidden thing and the project key that forbids it.
func (r Rules) forbiddenError(what, key string) error {
	return fmt.Errorf("project %q forbids %s. To allow this, change %s on the project", r.Name, what, key)
}

// AllowsInstanceSnapshots reports whether instances may have snapshots.
func (r Rules) AllowsInstanceSnapshots() bool { return !r.blocks("restricted.snapshots") }

// CheckSnapshots returns an error if the project's volumes can't have snapshots.
func (r Rules) CheckSnapshots() error {
	// Without features.storage.volumes, the volumes belong to the default project, so this project's restriction doesn't apply to them.
	if !r.blocks("restricted.snapshots") || !app.IsTrue(r.Config["features.storage.volumes"]) {
		return nil
	}
	return fmt.Errorf("project %q forbids snapshots. To allow them, run `incus project set %[1]s restricted.snapshots=allow`", r.Name)
}

// LowLevelKey returns the project key that restricts the low-level settings of virtual machines or of containers.
func LowLevelKey(vm bool) string {
	if vm {
		return "restricted.virtual-machines.lowlevel"
	}
	return "restricted.containers.lowlevel"
}

// ProtectsVolatileKeys reports whether Incus rejects changes to volatile.* keys. Any limits.* key has this effect, even without `restricted`.
func (r Rules) ProtectsVolatileKeys(vm bool) bool {
	return (r.Restricted() || r.HasLimits()) && r.Config[LowLevelKey(vm)] != "allow"
}

const imageServersKey = "restricted.images.servers"

// CheckImageServer returns an error if the project may not download images from the server at a URL.
func (r Rules) CheckImageServer(server string) error {
	if u, err := url.Parse(server); err == nil && server != "" && !r.allows(imageServersKey, u.Host) {
		return r.forbiddenError("images from "+u.Host, imageServersKey)
	}
	return nil
}

// CheckDownloadedImages returns an error if the server may refuse to create instances from an image that it has already downloaded. Such an image has
// an empty server name. Incus 7.0.1 and 7.3 to 7.5.1 look for that name in the list of allowed image servers, and so reject the image. Incus 7.0.2 has
// fixed this. The fix has no API extension of its own, so 7.0.2 is recognized by its newest extension on a server that is not a later monthly release.
func (r Rules) CheckDownloadedImages(server *incus.Server) error {
	isFixed := server.HasExtension(incus.RecommendedExtension) && !server.IsPastLTS()
	const serverOfDownloadedImage = ""
	if r.allows(imageServersKey, serverOfDownloadedImage) || isFixed {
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
	return r.forbiddenError("this client to choose the node of an instance", "restricted.cluster.target")
}

// CheckNode returns an error if the project may not use a node. groups lists the cluster groups of that node.
func (r Rules) CheckNode(name string, groups []string) error {
	const key = "restricted.cluster.groups"
	if r.allowList(key) == nil || slices.ContainsFunc(groups, func(group string) bool { return r.allows(key, group) }) {
		return nil
	}
	return r.forbiddenError("node "+name, key)
}

// CheckPool returns an error if the project may not use a storage pool.
func (r Rules) CheckPool(pool string) error {
	const key = "restricted.storage-pools.access"
	if r.allows(key, pool) {
		return nil
	}
	return r.forbiddenError(fmt.Sprintf("storage pool %q", pool), key)
}

// valueOrDefault returns the value of a restriction, or its default.
func (r Rules) valueOrDefault(key, byDefault string) string { return cmp.Or(r.Config[key], byDefault) }
