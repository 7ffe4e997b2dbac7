package fleet

import (
	"fmt"
	"net/netip"
	"net/url"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// KeyEndpoint is the config key of a cluster member with which the user can override the address that Node.Endpoint returns.
const KeyEndpoint = app.TagPrefix + "address"

// Endpoint returns the IPv4 address at which the other nodes reach this node. It defaults to the host in the node's cluster URL.
func (n Node) Endpoint() (netip.Addr, error) {
	text := n.Config[KeyEndpoint]
	if parsed, err := url.Parse(n.Address); err == nil && text == "" {
		text = parsed.Hostname()
	}
	address, err := netip.ParseAddr(text)
	if err != nil || !address.Is4() {
		return netip.Addr{}, fmt.Errorf("node %s has the address %q, but the network between the nodes needs an IPv4 address. "+
			"Run `incus cluster set %[1]s %[3]s=ADDRESS`", n.Name, text, KeyEndpoint)
	}
	return address, nil
}
