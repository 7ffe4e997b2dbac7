// Package temporary knows all that an apply or a backup makes only for a while, and has the one sweeper that ends it.
//
// A thing is recorded before it exists, or in the same request. The name of an instance, a volume or a network is its record: it says whose
// it is and what it is for, and it is overdue when nothing has that owner's lock. A freeze has no name and can't wait that long, so it has a
// record with a deadline.
package temporary

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// SandboxName returns the name of an owner's sandbox. No user would choose it. The names of its instances and volumes begin with it.
func SandboxName(owner string) string {
	return fmt.Sprintf("sandbox-%.4x", sha256.Sum256([]byte(owner)))
}

// SandboxNetwork returns the network of an owner's sandbox. Its ACL is created first and deleted last, so one request finds what is left.
func SandboxNetwork(project, owner string) network.Network {
	return network.Network{Project: cmp.Or(project, "default"), Owner: SandboxName(owner), Bridge: network.Bridge{Generation: 1}}
}

// ToolboxName returns the name of an owner's toolbox.
func ToolboxName(owner string) string { return "homelab-ops-toolbox-" + owner }

// IsInstanceOf reports whether an instance is a temporary one of an owner.
func IsInstanceOf(owner, name string) bool {
	sandbox := SandboxName(owner)
	return strings.HasPrefix(name, sandbox) || name == ToolboxName(owner) || name == ToolboxName(sandbox)
}

// IsVolumeOf reports whether a volume is a temporary one of an owner. A complete import is not: its source may be gone.
func IsVolumeOf(owner, name string) bool {
	sandbox := SandboxName(owner)
	return strings.HasPrefix(name, sandbox) || volume.IsPartialOf(owner, name) || volume.IsPartialOf(sandbox, name)
}

var anyInstance = regexp.MustCompile(`^(sandbox-[0-9a-f]{8}|` + ToolboxName("") + `)`)

// IsInstance is IsInstanceOf for any owner.
func IsInstance(name string) bool { return anyInstance.MatchString(name) }
