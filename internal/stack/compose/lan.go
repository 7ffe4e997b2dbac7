package compose

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file connects services directly to the user's home network (LAN). An Incus container can't share the network of the server, so a service with
// network_mode: host gets a second interface, of type macvlan, with its own address on the LAN. So does a service on a macvlan network.
//
// A service's Keys hold a digest of each setting, by which a plan detects changes. Its NIC holds the settings of its interface on the stack's network.

// HostNetwork holds the stack's argument host_network.
type HostNetwork struct {
	Parent    string                  // the server's interface on the home network
	Addresses map[string]netip.Prefix // fixed addresses, by service
	Gateway   netip.Addr
}

// IsHostAddress reports whether address is an IPv4 unicast address that is neither the first nor the last of its subnet.
func IsHostAddress(address netip.Prefix) bool {
	return address.Addr().Is4() && address.Addr().IsGlobalUnicast() && isHostInSubnet(address, address.Addr())
}

// maxLocalPorts is the largest range of ports that is forwarded from localhost. Each port needs two sockets.
const maxLocalPorts = 100

// interfaceName matches the name of an interface, optionally followed by a VLAN ID, as in eth0.20.
var interfaceName = regexp.MustCompile(`^([\w-][\w.-]{0,14}?)(?:\.(\d{1,4}))?$`)

func (r *reader) isLAN(network string) bool { return r.project.Networks[network].Driver == "macvlan" }

// lanNetworks returns the keys of the service's macvlan networks.
func (c *converter) lanNetworks() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.config.Networks)), func(key string) bool { return !c.isLAN(key) })
}

// readLAN adds the interface on the home network, if the service uses network_mode: host or a macvlan network.
func (c *converter) readLAN() {
	networks := c.lanNetworks()
	if c.config.NetworkMode != "host" && len(networks) == 0 {
		return
	}

	key := "network_mode"
	iface := lanInterface{parent: c.HostNetwork.Parent, mac: c.config.MacAddress}
	if len(networks) > 0 {
		key = "networks"
		iface = c.applyMacvlanSettings(networks[0], iface)
	}
	if fixed, given := c.HostNetwork.Addresses[c.config.Name]; given {
		iface.address = fixed
		iface.gateway = cmp.Or(c.HostNetwork.Gateway, iface.gateway)
	}

	parentParts := interfaceName.FindStringSubmatch(iface.parent) // the whole name, the interface and the VLAN ID
	switch {
	case len(networks) > 1:
		c.reject(key, `it has several macvlan networks. Keep one, and add devices of type "nic" in overrides for the others`)
	case c.UsesOverlay: // the stack has an OVN network instead of bridges
		c.rejectIgnorable(key, key, "a stack on an overlay can't join the home network. Remove uplink")
	case c.App.Replicas > 1:
		c.reject(key, "several replicas can't have one address on the home network. Run one replica")
	case iface.parent == "":
		c.rejectIgnorable(key, key, "it needs an address of its own on your home network. Name the server's network card, as in "+
			`host_network = { parent = "enp3s0" }`)
	case parentParts == nil:
		c.reject(key, "%q is not the name of a network interface", iface.parent)
	case iface.gateway.IsValid() && !iface.address.Contains(iface.gateway):
		c.reject(key, "the gateway %s is outside its subnet %s. Correct one of the two in host_network", iface.gateway, iface.address)
	default:
		c.addLANDevice(iface, parentParts[1], parentParts[2])
	}
}

// lanInterface describes a service's interface on the home network.
type lanInterface struct {
	parent, mac string
	address     netip.Prefix // the zero value means DHCP
	gateway     netip.Addr
}

// applyMacvlanSettings completes iface with the parent, MAC address and fixed IP address that the file specifies for a macvlan network. A parent from
// host_network takes precedence.
func (c *converter) applyMacvlanSettings(network string, iface lanInterface) lanInterface {
	iface.parent = cmp.Or(iface.parent, c.project.Networks[network].DriverOpts["parent"])
	if own := c.project.Networks[network].DriverOpts["parent"]; own != "" && own != iface.parent {
		c.noteIgnoredFor("network "+network, "driver_opts.parent", "host_network overrides it")
	}
	config := c.config.Networks[network]
	if config == nil {
		return iface
	}
	iface.mac = cmp.Or(config.MacAddress, iface.mac)
	if config.Ipv4Address == "" {
		return iface
	}

	subnet := c.gatewayOf(network)
	address, _ := netip.ParseAddr(config.Ipv4Address)
	if !isHostInSubnet(subnet, address) {
		c.reject("networks", "%q is not an address in the subnet of network %s. Correct it, or the network's ipam", config.Ipv4Address, network)
		return iface
	}
	iface.address = netip.PrefixFrom(address, subnet.Bits())
	iface.gateway = subnet.Addr()
	return iface
}

// addLANDevice adds the macvlan device to the App, and tells the launcher how to configure it. vlan may be empty.
func (c *converter) addLANDevice(iface lanInterface, parent, vlan string) {
	lan := &launcher.LAN{Publishes: len(c.App.Ports) > 0}
	if iface.address.IsValid() {
		lan.Address = iface.address.String()
	}
	if iface.gateway.IsValid() {
		lan.Gateway = iface.gateway.String()
	}

	// Derive the default MAC address from the configuration, so that it stays the same on a rebuilt server. The fixed IP address is included to
	// distinguish a copy of the same stack on a second server.
	sum := sha256.Sum256([]byte(cmp.Or(c.Project, "default") + "/" + c.App.Name + "/" + lan.Address))
	const locallyAdministered = 0x02
	derived := net.HardwareAddr(append([]byte{locallyAdministered}, sum[:5]...)).String()
	device := map[string]string{"type": "nic", "nictype": "macvlan", "parent": parent, "name": launcher.LANDevice}
	device["hwaddr"] = cmp.Or(c.parseMAC(iface.mac), derived)
	if vlan != "" {
		device["vlan"] = vlan
	}

	c.App.Devices[launcher.LANDevice] = device
	c.App.Container.Options.Network.LAN = lan
	c.NIC["ipv4.gateway"] = "none" // the launcher sets the routes
	c.Keys["host_network"] = digest(device, lan)

	// Turn off IP forwarding, which the container would inherit from the server. It would open a path from the home network into the stack.
	const forwards = "linux.sysctl.net.ipv4.ip_forward"
	if c.App.Config[forwards] == "" && !mayBeVPN(c.config) { // leave a configured value, and a possible VPN, alone
		c.App.Config[forwards] = "0"
	}
}

// readMAC applies mac_address to the service's interface on the stack's network. If the service is also on the home network, the service-level
// mac_address belongs to that interface instead.
func (c *converter) readMAC() {
	written := ""
	for _, key := range slices.Sorted(maps.Keys(c.config.Networks)) {
		if config := c.config.Networks[key]; config != nil && !c.isLAN(key) {
			written = cmp.Or(written, config.MacAddress)
		}
	}
	if c.App.Container.Options.Network.LAN == nil {
		written = cmp.Or(written, c.config.MacAddress)
		delete(c.Keys, "mac_address") // set again below, but only if the address takes effect
	}
	if mac := c.parseMAC(written); mac != "" {
		c.NIC["hwaddr"] = mac
		c.Keys["mac_address"] = digest(mac, c.Keys["mac_address"])
	}
}

// parseMAC normalizes a MAC address. It returns "" if text is empty or the instance can't use the address. The latter causes a note and not an error,
// because earlier releases ignored the key.
func (c *converter) parseMAC(text string) string {
	mac, err := net.ParseMAC(text)
	switch {
	case text == "":
	case err != nil || len(mac) != 6 || mac[0]&1 != 0: // the lowest bit of the first byte means multicast
		c.noteIgnored("mac_address", "write a unicast address such as 02:42:ac:11:00:02")
	case c.App.Replicas > 1:
		c.noteIgnored("mac_address", "several replicas can't share it")
	default:
		return mac.String()
	}
	return ""
}

// connectLAN lets services with network_mode: host reach the published ports of the other services on localhost, as they would in Docker. It also
// checks the fixed addresses on the home network.
func (r *reader) connectLAN(services []Service) (errs []error) {
	owners := map[string]string{} // the service that has each address on the home network; "" is the address of those with DHCP
	for n, s := range services {
		network := &services[n].App.Container.Options.Network
		if network.LAN == nil {
			continue
		}
		if other := owners[network.LAN.Address]; other != "" && network.LAN.Address != "" {
			errs = append(errs, &Error{r.locate("services." + s.Name),
				fmt.Sprintf("services %q and %q both have the address %s. Change one of the two", other, s.Name, network.LAN.Address)})
		}
		owners[network.LAN.Address] = s.Name

		for _, other := range services {
			if r.project.Services[s.Name].NetworkMode != "host" || other.Name == s.Name {
				continue
			}
			if ports := r.localPorts(other); len(ports) > 0 {
				network.LocalPorts = append(network.LocalPorts, ports...)
				services[n].Reaches = append(services[n].Reaches, other.Name)
				s.Keys["ports on localhost"] = digest(network.LocalPorts)
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(r.HostNetwork.Addresses)) {
		config := r.project.Services[name]
		if config.NetworkMode != "host" && !slices.ContainsFunc(slices.Collect(maps.Keys(config.Networks)), r.isLAN) {
			errs = append(errs, &Error{Text: fmt.Sprintf("host_network.addresses has %q, which is no service with network_mode: host "+
				"or a macvlan network. Remove it", name)})
		}
	}
	if r.HostNetwork.Parent != "" && len(owners) == 0 {
		r.notes.Add(noEffectNote(Ignored, "no service has network_mode: host or a macvlan network, so host_network has no effect."))
	}
	return errs
}

// localPorts returns the published ports of s that are forwarded from localhost in services with network_mode: host.
func (r *reader) localPorts(s Service) (all []launcher.LocalPort) {
	for _, p := range s.App.Ports {
		local := launcher.LocalPort{Protocol: p.Protocol, Listen: p.Listen, Host: s.App.Name, Target: p.Target, Count: p.Count}
		if p.Address.IsValid() {
			local.Address = p.Address.String()
		}
		switch {
		case !listensOnLocalhost(p):
		case p.Count > maxLocalPorts:
			r.notes.Add(differenceNote([]string{s.Name}, "localhost doesn't reach a range of more than %d ports. Use the name of the service.", maxLocalPorts))
		default:
			all = append(all, local)
		}
	}
	return all
}

// listensOnLocalhost reports whether a port is published on all addresses or on a loopback address.
func listensOnLocalhost(p app.Published) bool { return !p.Address.IsValid() || p.Address.IsLoopback() }
