package network

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file decides what happens to a stack's surplus bridges, which exist but are no longer in its layout, and to their ACLs.

// surplusAction is what to do with a surplus bridge.
type surplusAction int

const (
	keepUnchanged surplusAction = iota
	keepForOthers               // keep it for the instances that still use it, but remove the stack's DNS names and peers
	deleteBridge
)

// surplusActionFor decides what to do with a surplus bridge. users are the instances attached to it. The bridge stays unchanged unless the
// caller of Connect has set removeSurplus.
func (n Network) surplusActionFor(users []incus.Instance, l Layout, removeSurplus bool) surplusAction {
	if !removeSurplus {
		return keepUnchanged
	}

	// A failed rollback may have left one of the stack's services running on the bridge.
	if slices.ContainsFunc(users, func(raw incus.Instance) bool { return raw.Running() && app.StackOf(raw.Config) == n.Owner }) {
		return keepUnchanged
	}

	// An empty layout means a destroy. It tries to delete even a bridge that is in use, so that the error from Incus names the remaining instances.
	if len(users) == 0 || len(l) == 0 {
		return deleteBridge
	}
	return keepForOthers
}

// isOrphanedACL reports whether an ACL belongs to the stack and its bridge is gone or is being deleted.
func (v stackView) isOrphanedACL(acl incus.NetworkACL) bool {
	if !v.owns(acl.Config) {
		return false
	}

	hadBridge := slices.ContainsFunc(v.existingBridges, func(s bridgeState) bool { return s.Name == acl.Name })
	return !hadBridge || slices.Contains(v.bridgesToDelete, acl.Name)
}
