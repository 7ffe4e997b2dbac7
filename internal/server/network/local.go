package network

import (
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// BridgeCopy is a network as seen on one cluster node. Each node has its own copy of an Incus bridge, and by default the copies are not connected.
type BridgeCopy struct {
	incus.Network
	Ports []string // the names of the interfaces attached to the bridge
}

// MaySpan reports whether the bridge may be connected to its copies on other nodes, for example by a tunnel or a physical interface. It returns false
// only for a plain managed bridge that is certainly local to its node.
func (b BridgeCopy) MaySpan() bool {
	isHidden := len(b.Config) == 0 // Incus hides the config from a client that may not change it
	if !b.Managed || b.Type != "bridge" || b.Config["bridge.driver"] == "openvswitch" || isHidden {
		return true
	}
	if b.Config[app.KeyNetwork] != "" || SpansNodes(b.Network) || b.Config["bridge.external_interfaces"] != "" {
		return true
	}

	isTunnel := func(key string) bool { return strings.HasPrefix(key, "tunnel.") }
	// veth and tap interfaces belong to instances, and Incus adds NAME-mtu for bridge.mtu. Any other interface may lead off the node.
	isExternal := func(port string) bool {
		return !strings.HasPrefix(port, "veth") && !strings.HasPrefix(port, "tap") && port != b.Name+"-mtu"
	}
	return slices.ContainsFunc(slices.Collect(maps.Keys(b.Config)), isTunnel) || slices.ContainsFunc(b.Ports, isExternal)
}
