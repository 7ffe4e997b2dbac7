package network

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file decides which bridges and ACLs of a stack are deleted.

// surplusAction reports whether a bridge stays if the layout of its stack lacks it.
type surplusAction int

const (
	keepAsItIs    surplusAction = iota
	keepForOthers               // without the names and the peers of the stack
	deleteBridge
)

// surplusOf decides on a bridge with some instances. See Connect for final.
func (n Network) surplusOf(users []incus.Instance, l Layout, final bool) surplusAction {
	if !final {
		return keepAsItIs
	}

	// A rollback that has failed may leave a service there.
	if slices.ContainsFunc(users, func(raw incus.Instance) bool { return raw.Running() && app.OwnerOf(raw.Config) == n.Owner }) {
		return keepAsItIs
	}

	// A destroy tries in any case, so that the error of Incus names the other instances.
	if len(users) == 0 || len(l) == 0 {
		return deleteBridge
	}
	return keepForOthers
}

// guardsNothing reports whether an ACL is one of the stack whose bridge is gone.
func (v view) guardsNothing(acl incus.NetworkACL) bool {
	if !v.owns(acl.Config) {
		return false
	}

	hadBridge := slices.ContainsFunc(v.present, func(s segment) bool { return s.Name == acl.Name })
	return !hadBridge || slices.Contains(v.unused, acl.Name)
}
