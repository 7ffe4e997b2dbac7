package plan

import (
	"net/netip"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// NoImage is the App.Image of an instance that has nothing but its files.
const NoImage = "-"

// Placement is the place that a stack has chosen for a replica. That of an App has only an address. It is in no hash.
type Placement struct {
	Node    string     // the replica moves there; empty on a standalone server
	Address netip.Addr // of a new instance; invalid for any
	Fence   string     // a further profile of a new instance; see app.FenceName
	// Reserved has the names of the abandoned instances that may be those of the service.
	Reserved []string
}

// usualOrStandIn returns the name that takes the place of a replica's stable name.
func (s DesiredState) usualOrStandIn(key, usual string) string {
	if spot := s.Spots[key]; len(spot.Reserved) > 0 {
		return app.SubstituteName(usual, spot.Node)
	}
	return usual
}

// hasLastingName reports whether an instance has its stable name, or that of a stand-in. Either stays until the instance is replaced.
func (s DesiredState) hasLastingName(i *inventory.Instance, wanted string) bool {
	return app.UsualName(s.App.Name, i.Name, i.Node) == app.UsualName(s.App.Name, wanted, i.Node)
}

// leavesNode reports whether an instance must be replaced by one on the node of its replica.
func (r Request) leavesNode(i *inventory.Instance, replica app.Replica) bool {
	forced := r.Relocates() || r.Spots[replica.Key].Node != ""
	return forced && i != nil && replica.Node != "" && i.Node != replica.Node
}
