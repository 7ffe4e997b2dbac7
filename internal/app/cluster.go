package app

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// This file has the names and the tags with which a stack uses a cluster, and leaves a node.

// Keys of tags.
const (
	KeyFence      = TagPrefix + "fence"       // for a fence: <project>/<stack>
	KeyAbandoned  = TagPrefix + "abandoned"   // for a fence: an inventory.Abandoned, as JSON
	KeyMove       = TagPrefix + "move"        // for the volumes of a stack that moves; see volume.Transfer
	KeyAvoids     = TagPrefix + "avoids"      // for an instance of an App: the nodes that were drained when it was created
	KeyLink       = TagPrefix + "link"        // for a link: the name of its bridge
	KeyLinkOf     = TagPrefix + "link-of"     // for a link: the name of its stack, or NetworkOwner
	KeyLinkBuild  = TagPrefix + "link-build"  // for a link: the digest of its program
	KeyLinkKey    = TagPrefix + "link-key"    // for a link: its public key
	KeyLinkConfig = TagPrefix + "link-config" // for a link: the digest of what it was told last
)

// KeyNetwork marks the bridge of a homelabops_network.
const KeyNetwork = TagPrefix + "network"

// NetworkOwner returns the name under which a homelabops_network has its links and its lock. The name of a stack has no dot.
func NetworkOwner(name string) string { return "network." + name }

// LinkName returns the name of a bridge's link on a node, which is empty for a standalone server.
func LinkName(bridge, node string) string { return StableName(bridge+"-link", node == "", node) }

const fencePrefix = "homelab-ops-fence-"

// FenceName returns the name of the profile that all instances of a stack on a node have. It is empty until the stack abandons that node.
// A profile is all of an instance that Incus changes while the node is offline. Projects may share their profiles.
func FenceName(project, stack, node string) string {
	return fmt.Sprintf("%s%.30s-%.4x", fencePrefix, stack, sha256.Sum256(fmt.Appendf(nil, "%s/%s/%s", project, stack, node)))
}

// IsFence reports whether a profile has a name from FenceName.
func IsFence(profile string) bool { return strings.HasPrefix(profile, fencePrefix) }

// SubstituteName returns the name of an instance whose usual name belongs to an instance on an offline node.
func SubstituteName(usual, node string) string { return usual + "-on-" + hostLabel(node) }

// UsualName undoes SubstituteName. It returns the name of any other instance of the App as it is.
func UsualName(app, instance, node string) string {
	if usual := strings.TrimSuffix(instance, SubstituteName("", node)); strings.HasPrefix(usual, app) {
		return usual
	}
	return instance
}
