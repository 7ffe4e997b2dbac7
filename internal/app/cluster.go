package app

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// This file defines the names and tags that are needed to run workloads on several nodes of an Incus cluster. It uses two concepts:
//
// A fence is an Incus profile that all instances of a stack on one node share. If the node goes offline and the stack is started elsewhere, the
// provider changes the profile so that the abandoned instances don't run their programs when the node returns.
//
// A link is a small container that connects a node's copy of a bridge to the copies on the other nodes; see package link.

// Keys of the tags of fences, links, and workloads that move between nodes.
const (
	KeyFence        = TagPrefix + "fence"       // on a fence: <project>/<stack>
	KeyAbandoned    = TagPrefix + "abandoned"   // on a fence whose node the stack has abandoned: an inventory.Abandoned, as JSON
	KeyMove         = TagPrefix + "move"        // on the volumes of a stack that is moving to another node; see volume.Transfer
	KeyAvoidedNodes = TagPrefix + "avoids"      // on an instance of an App: the nodes that were drained when it was created
	KeyLink         = TagPrefix + "link"        // on a link: the name of its bridge
	KeyLinkOf       = TagPrefix + "link-of"     // on a link: the name of its stack, or the result of NetworkOwner
	KeyLinkBuild    = TagPrefix + "link-build"  // on a link: the digest of its program
	KeyLinkKey      = TagPrefix + "link-key"    // on a link: its public key
	KeyLinkConfig   = TagPrefix + "link-config" // on a link: the digest of the link.Config that it last received
)

// KeyNetwork marks the bridge of a homelabops_network.
const KeyNetwork = TagPrefix + "network"

// NetworkOwner returns the owner name for the links and the lock of a homelabops_network. It can't collide with a stack name, which has no dot.
func NetworkOwner(name string) string { return "network." + name }

// LinkName returns the instance name of a bridge's link on a node. node is empty on a standalone server.
func LinkName(bridge, node string) string {
	isOnlyLink := node == ""
	return StableName(bridge+"-link", isOnlyLink, node)
}

const fencePrefix = "homelab-ops-fence-"

// FenceName returns the name of the fence profile of a stack on a node. The profile has no effect until the stack abandons that node.
//
// A fence is a profile because that is the only part of an instance's configuration that Incus can change while the node is offline. The hash
// includes the project, because projects may share their profiles.
func FenceName(project, stack, node string) string {
	return fmt.Sprintf("%s%.30s-%.4x", fencePrefix, stack, sha256.Sum256(fmt.Appendf(nil, "%s/%s/%s", project, stack, node)))
}

// IsFence reports whether profile is the name of a fence.
func IsFence(profile string) bool { return strings.HasPrefix(profile, fencePrefix) }

// SubstituteName returns the name for an instance on node whose usual name is still taken by an instance on an offline node.
func SubstituteName(usual, node string) string { return usual + "-on-" + hostLabel(node) }

// UsualName is the inverse of SubstituteName. The name of any other instance of the App is returned unchanged.
func UsualName(app, instance, node string) string {
	suffix := SubstituteName("", node)
	// The prefix test keeps the suffix if it is part of the App's own name.
	if usual := strings.TrimSuffix(instance, suffix); strings.HasPrefix(usual, app) {
		return usual
	}
	return instance
}
