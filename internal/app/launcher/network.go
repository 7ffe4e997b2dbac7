package launcher

// Network says what takes the place of Compose's network_mode. The JSON names in this file are part of app.Format.
type Network struct {
	LAN   *LAN           `json:"home,omitempty"`
	Local []LocalPort    `json:"local,omitempty"`
	Lends NetworkSharing `json:"lends,omitempty"`
	// Joins is the instance whose network this one shares.
	Joins string `json:"joins,omitempty"`
	// Return is the socket at which a proxy device connects to the LenderSocket of Joins, also from a network that this has left.
	Return string `json:"return,omitempty"`
}

// Special reports whether a service can't start without the launcher, and may have to wait for its network.
func (n Network) Special() bool {
	return n.LAN != nil || len(n.Local) > 0 || n.Lends != "" || n.Joins != ""
}

// WaitsForNetwork is the content of Waiting until the network is there.
const WaitsForNetwork = "network\n"

// LANDevice is the name of the device and the interface on the home network.
const LANDevice = "eth1"

// LAN describes a service's interface on the home network.
type LAN struct {
	Address string `json:"address,omitempty"` // with the length of its subnet; empty for DHCP
	Gateway string `json:"gateway,omitempty"` // with Address; empty to leave through the server
	// Publishes keeps the device off a bridge. Incus 7.0 could choose such a device for the NAT of ports.
	Publishes bool `json:"publishes,omitempty"`
}

// LocalPort is a range of ports on the loopback interface that routes to another service.
type LocalPort struct {
	Protocol string `json:"protocol"`
	Address  string `json:"address,omitempty"` // empty for localhost
	Listen   int    `json:"listen"`
	Host     string `json:"host"`
	Target   int    `json:"target"`
	Count    int    `json:"count"`
}

// NetworkSharing says when the services that share the network of an instance may start.
type NetworkSharing string

// The values of NetworkSharing.
const (
	LendsAtOnce      NetworkSharing = "at once"
	LendsWhenHealthy NetworkSharing = "when healthy"
)

// LenderSocket answers once an instance lends its network. As an abstract socket, it exists only in that network.
const LenderSocket = "@homelabops/network"
