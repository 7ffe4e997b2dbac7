package plan

import (
	"net/netip"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// NoImage is the value of App.Image for an instance that consists only of its configured files.
const NoImage = "-"

// Placement is the node and address that a stack has chosen for a replica. For an App outside a stack, only Address is set. A Placement is not part
// of any configuration hash.
type Placement struct {
	Node    string     // the node that the replica must run on; empty on a standalone server
	Address netip.Addr // the address for a new instance; the zero value means any
	Fence   string     // an extra profile for a new instance, which can keep it from starting; see app.FenceName
	// Reserved lists names that are unavailable, because they belong to instances that may be this service's and were abandoned on an offline node.
	Reserved []string
}

// usualOrSubstitute returns usual, the name without a generation for the instance of the replica with this key. If abandoned instances on an offline
// node may still have that name, it returns a substitute of the form "USUAL-on-NODE".
func (s DesiredState) usualOrSubstitute(key, usual string) string {
	if placement := s.Spots[key]; len(placement.Reserved) > 0 {
		return app.SubstituteName(usual, placement.Node)
	}
	return usual
}

// hasStableName reports whether an instance has the wanted stable name or its substitute. The instance keeps either name until it is replaced.
func (s DesiredState) hasStableName(i *inventory.Instance, wanted string) bool {
	return app.UsualName(s.App.Name, i.Name, i.Node) == app.UsualName(s.App.Name, wanted, i.Node)
}

// mustChangeNode reports whether an instance must be replaced because its replica is assigned to a different node.
func (r Request) mustChangeNode(i *inventory.Instance, replica app.Replica) bool {
	// An instance that was moved by hand stays where it is, unless the user has changed the node argument or a stack has chosen the node.
	isNodeEnforced := r.Relocates() || r.Spots[replica.Key].Node != ""
	return isNodeEnforced && i != nil && replica.Node != "" && i.Node != replica.Node
}
