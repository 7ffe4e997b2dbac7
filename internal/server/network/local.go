package network

import (
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// BridgeCopy is a network as one node has it.
type BridgeCopy struct {
	incus.Network
	Ports []string // the interfaces in the bridge
}

// MaySpan reports whether anything may connect a copy with those of other nodes. It is true for whatever is no plain managed bridge.
func (b BridgeCopy) MaySpan() bool {
	isHidden := len(b.Config) == 0 // from a client that may not change it
	if !b.Managed || b.Type != "bridge" || b.Config["bridge.driver"] == "openvswitch" || isHidden {
		return true
	}
	if b.Config[app.KeyNetwork] != "" || Spans(b.Network) || b.Config["bridge.external_interfaces"] != "" {
		return true
	}

	isTunnel := func(key string) bool { return strings.HasPrefix(key, "tunnel.") }
	leadsOut := func(port string) bool {
		return !strings.HasPrefix(port, "veth") && !strings.HasPrefix(port, "tap") && port != b.Name+"-mtu" // Incus adds the last for bridge.mtu
	}
	return slices.ContainsFunc(slices.Collect(maps.Keys(b.Config)), isTunnel) || slices.ContainsFunc(b.Ports, leadsOut)
}
