package launcher

import "time"

// Network holds the settings with which the launcher emulates Compose's network_mode. With `network_mode: service:NAME`, a service "joins" the
// network namespace of another service, which "lends" it. The JSON names in this file are part of app.Format.
type Network struct {
	// LAN is set if the service has its own interface on the local network.
	LAN *LAN `json:"home,omitempty"`
	// LocalPorts lists the loopback ports that are forwarded to other services.
	LocalPorts []LocalPort `json:"local,omitempty"`
	// Lends is set if other services join this service's network namespace.
	Lends NetworkSharing `json:"lends,omitempty"`
	// JoinedInstance is the name of the instance whose network namespace this service joins.
	JoinedInstance string `json:"joins,omitempty"`
	// LenderProxy is a socket that a proxy device forwards to the LenderSocket of the joined instance. Unlike LenderSocket itself, it still works after
	// the lender has restarted with a new network namespace.
	LenderProxy string `json:"return,omitempty"`
}

// NeedsSetup reports whether the launcher has to set up the service's network. Such a service can't start without the launcher, and may have to wait for
// its network.
func (n Network) NeedsSetup() bool {
	return n.LAN != nil || len(n.LocalPorts) > 0 || n.Lends != "" || n.JoinedInstance != ""
}

// WaitsForNetwork is the content of the file WaitingFile while the launcher waits for the network.
const WaitsForNetwork = "network\n"

// NameServerTimeout is how long a silent Settings.NameServer delays the program. It covers a restart of the name server.
const NameServerTimeout = 5 * time.Second

// LANDevice is the name of both the Incus device and the network interface on the local network.
const LANDevice = "eth1"

// LAN describes a service's interface on the local network, that is, the physical network that the server is connected to.
type LAN struct {
	Address string `json:"address,omitempty"` // in CIDR notation; empty for DHCP
	Gateway string `json:"gateway,omitempty"` // only with Address; if empty, outgoing traffic is routed through the server
	// Publishes is set if the service also publishes ports. The device is then never attached to a bridge, because Incus 7.0 could choose a bridged
	// device as the NAT target for these ports.
	Publishes bool `json:"publishes,omitempty"`
}

// LocalPort is a range of Count ports on the loopback interface, starting at Listen. It is forwarded to the ports of the service Host that start at Target.
type LocalPort struct {
	Protocol string `json:"protocol"`
	Address  string `json:"address,omitempty"` // empty for localhost
	Listen   int    `json:"listen"`
	Host     string `json:"host"`
	Target   int    `json:"target"`
	Count    int    `json:"count"`
}

// NetworkSharing determines when the services that join an instance's network namespace may start.
type NetworkSharing string

// The values of NetworkSharing.
const (
	LendsAtOnce      NetworkSharing = "at once"
	LendsWhenHealthy NetworkSharing = "when healthy"
)

// LenderSocket is the socket on which a lender accepts connections once the joining services may start. It is an abstract Unix socket, so it exists
// only in the lender's network namespace.
const LenderSocket = "@homelabops/network"
