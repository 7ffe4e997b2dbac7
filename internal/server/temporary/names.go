// Package temporary tracks the things that an apply or a backup creates only for a while, and cleans them up after an interruption (see Sweeper).
// Each of them belongs to an owner, such as an App or a stack. They are sandboxes (isolated copies of a workload, for example for rehearsing an
// update), toolboxes (helper containers without an image), partially filled volumes, and freezes of instances.
//
// Everything is recorded before it exists, or in the same request. For an instance, a volume or a network, the name is the record: it identifies the
// owner and the purpose, and the object is a leftover if nobody holds that owner's lock. A freeze has no name and must end sooner, so it gets an
// explicit record with a deadline.
package temporary

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// SandboxName returns the name of an owner's sandbox, which is also the prefix of the names of its instances and volumes. It contains a hash, so that
// it does not collide with a name that a user has chosen.
func SandboxName(owner string) string {
	return fmt.Sprintf("sandbox-%.4x", sha256.Sum256([]byte(owner)))
}

// SandboxNetwork returns the network of an owner's sandbox. The network's ACL is created first and deleted last, so a single request for the ACL
// shows whether anything is left of the sandbox.
func SandboxNetwork(project, owner string) network.Network {
	// A sandbox has a single bridge, which is never replaced, so its generation is fixed.
	return network.Network{Project: cmp.Or(project, "default"), Owner: SandboxName(owner), Bridge: network.Bridge{Generation: 1}}
}

// OpenedOwner returns the owner of the temporary database that `homelabops open` starts for an App. It has a lock of its own, so that the App can be
// updated and backed up meanwhile.
func OpenedOwner(appName string) string { return appName + "/open" }

// ToolboxName returns the name of an owner's helper container; see Toolbox.
func ToolboxName(owner string) string { return "homelab-ops-toolbox-" + owner }

// IsInstanceOf reports whether name is a temporary instance of an owner: an instance of its sandbox, its toolbox, or the toolbox of its sandbox.
func IsInstanceOf(owner, name string) bool {
	sandbox := SandboxName(owner)
	return strings.HasPrefix(name, sandbox) || name == ToolboxName(owner) || name == ToolboxName(sandbox)
}

// IsVolumeOf reports whether name is a temporary volume of an owner: a volume of its sandbox, or one that is still being filled. Once an import has
// completed, its volume no longer counts as temporary, because the source of the import may be gone.
func IsVolumeOf(owner, name string) bool {
	sandbox := SandboxName(owner)
	return strings.HasPrefix(name, sandbox) || volume.IsPartialOf(owner, name) || volume.IsPartialOf(sandbox, name)
}

// anyInstance matches the start of the name of any sandbox instance, toolbox or container of `homelabops run`. ToolboxName("") is the prefix
// that all toolboxes share.
var anyInstance = regexp.MustCompile(`^(sandbox-[0-9a-f]{8}|` + ToolboxName("") + `|` + app.OneOffPrefix + `)`)

// IsInstance reports whether name is a temporary instance of any owner.
func IsInstance(name string) bool { return anyInstance.MatchString(name) }
