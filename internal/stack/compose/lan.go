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

// HostNetwork is the argument host_network.
type HostNetwork struct {
	Parent    string                  // an interface of the server
	Addresses map[string]netip.Prefix // by service
	Gateway   netip.Addr
}

// IsHostAddress reports whether a machine can have an IPv4 address in its subnet.
func IsHostAddress(address netip.Prefix) bool {
	return address.Addr().Is4() && address.Addr().IsGlobalUnicast() && isHostOf(address, address.Addr())
}

// maxLocalPorts limits a range of ports that localhost reaches. Each takes two sockets.
const maxLocalPorts = 100

var interfaceName = regexp.MustCompile(`^([\w-][\w.-]{0,14}?)(?:\.(\d{1,4}))?$`)

func (r *reader) isLAN(network string) bool { return r.project.Networks[network].Driver == "macvlan" }

// lanNetworks returns the keys of the service's macvlan networks.
func (c *converter) lanNetworks() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.config.Networks)), func(key string) bool { return !c.isLAN(key) })
}

// readLAN gives a service a second device, on the home network. Incus can't share the server's own network.
func (c *converter) readLAN() {
	networks := c.lanNetworks()
	if c.config.NetworkMode != "host" && len(networks) == 0 {
		return
	}
	key := "network_mode"
	at := lanInterface{parent: c.HostNetwork.Parent, mac: c.config.MacAddress}
	if len(networks) > 0 {
		key = "networks"
		at = c.withNetwork(networks[0], at)
	}
	if fixed, given := c.HostNetwork.Addresses[c.config.Name]; given {
		at.address = fixed
		at.gateway = cmp.Or(c.HostNetwork.Gateway, at.gateway)
	}
	parent := interfaceName.FindStringSubmatch(at.parent)
	switch {
	case len(networks) > 1:
		c.reject(key, `it has several macvlan networks. Keep one, and add devices of type "nic" in overrides for the others`)
	case c.Overlay:
		c.rejectKey(key, key, "a stack on an overlay can't join the home network. Remove uplink")
	case c.App.Replicas > 1:
		c.reject(key, "several replicas can't have one address on the home network. Run one replica")
	case at.parent == "":
		c.rejectKey(key, key, "it needs an address of its own on your home network. Name the server's network card, as in "+
			`host_network = { parent = "enp3s0" }`)
	case parent == nil:
		c.reject(key, "%q is not the name of a network interface", at.parent)
	case at.gateway.IsValid() && !at.address.Contains(at.gateway):
		c.reject(key, "the gateway %s is outside its subnet %s. Correct one of the two in host_network", at.gateway, at.address)
	default:
		c.addLANDevice(at, parent[1], parent[2])
	}
}

// lanInterface describes a service's interface on the home network.
type lanInterface struct {
	parent, mac string
	address     netip.Prefix // invalid for DHCP
	gateway     netip.Addr
}

// withNetwork adds what the file says about a macvlan network. The argument overrides the file's parent.
func (c *converter) withNetwork(network string, at lanInterface) lanInterface {
	at.parent = cmp.Or(at.parent, c.project.Networks[network].DriverOpts["parent"])
	if own := c.project.Networks[network].DriverOpts["parent"]; own != "" && own != at.parent {
		c.ignoreIn("network "+network, "driver_opts.parent", "host_network overrides it")
	}
	config := c.config.Networks[network]
	if config == nil {
		return at
	}
	at.mac = cmp.Or(config.MacAddress, at.mac)
	if config.Ipv4Address == "" {
		return at
	}
	subnet := c.gatewayOf(network)
	address, _ := netip.ParseAddr(config.Ipv4Address)
	if !isHostOf(subnet, address) {
		c.reject("networks", "%q is not an address in the subnet of network %s. Correct it, or the network's ipam", config.Ipv4Address, network)
		return at
	}
	at.address = netip.PrefixFrom(address, subnet.Bits())
	at.gateway = subnet.Addr()
	return at
}

func (c *converter) addLANDevice(at lanInterface, parent, vlan string) {
	lan := &launcher.LAN{Publishes: len(c.App.Ports) > 0}
	if at.address.IsValid() {
		lan.Address = at.address.String()
	}
	if at.gateway.IsValid() {
		lan.Gateway = at.gateway.String()
	}
	// It follows from the configuration, so that it survives the server. The same stack on a second server differs in its fixed address.
	sum := sha256.Sum256([]byte(cmp.Or(c.Project, "default") + "/" + c.App.Name + "/" + lan.Address))
	derived := net.HardwareAddr(append([]byte{0x02}, sum[:5]...)).String()
	device := map[string]string{"type": "nic", "nictype": "macvlan", "parent": parent, "name": launcher.LANDevice}
	device["hwaddr"] = cmp.Or(c.parseMAC(at.mac), derived)
	if vlan != "" {
		device["vlan"] = vlan
	}
	c.App.Devices[launcher.LANDevice] = device
	c.App.Container.Options.Network.LAN = lan
	c.NIC["ipv4.gateway"] = "none" // the launcher sets the routes
	c.Keys["host_network"] = digest(device, lan)
	const forwards = "linux.sysctl.net.ipv4.ip_forward" // a container inherits it, and would be a way from the home network into the stack
	if c.App.Config[forwards] == "" && !isTunnel(c.config) {
		c.App.Config[forwards] = "0"
	}
}

// readMAC gives the device on the stack's network the address that the file has for it.
func (c *converter) readMAC() {
	written := ""
	for _, key := range slices.Sorted(maps.Keys(c.config.Networks)) {
		if config := c.config.Networks[key]; config != nil && !c.isLAN(key) {
			written = cmp.Or(written, config.MacAddress)
		}
	}
	if c.App.Container.Options.Network.LAN == nil {
		written = cmp.Or(written, c.config.MacAddress)
		delete(c.Keys, "mac_address")
	}
	if mac := c.parseMAC(written); mac != "" && c.honours(SwarmLevel, c.config.Name, "mac_address") {
		c.NIC["hwaddr"] = mac
		c.Keys["mac_address"] = digest(mac, c.Keys["mac_address"])
	}
}

// parseMAC returns "" for an address that an instance can't have. Earlier releases have ignored the key, so that is no error.
func (c *converter) parseMAC(text string) string {
	mac, err := net.ParseMAC(text)
	switch {
	case text == "":
	case err != nil || len(mac) != 6 || mac[0]&1 != 0:
		c.ignore("mac_address", "write a unicast address such as 02:42:ac:11:00:02")
	case c.App.Replicas > 1:
		c.ignore("mac_address", "several replicas can't share it")
	default:
		return mac.String()
	}
	return ""
}

// connectLAN lets the services with the host's network reach the ports of the others on localhost, and checks their fixed addresses.
func (r *reader) connectLAN(services []Service) (errs []error) {
	owners := map[string]string{}
	for n, s := range services {
		network := &services[n].App.Container.Options.Network
		if network.LAN == nil {
			continue
		}
		if other := owners[network.LAN.Address]; other != "" && network.LAN.Address != "" {
			errs = append(errs, &Error{r.where("services." + s.Name),
				fmt.Sprintf("services %q and %q both have the address %s. Change one of the two", other, s.Name, network.LAN.Address)})
		}
		owners[network.LAN.Address] = s.Name
		for _, other := range services {
			if r.project.Services[s.Name].NetworkMode != "host" || other.Name == s.Name {
				continue
			}
			if ports := r.localPorts(other); len(ports) > 0 {
				network.Local = append(network.Local, ports...)
				services[n].Reaches = append(services[n].Reaches, other.Name)
				s.Keys["ports on localhost"] = digest(network.Local)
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
		r.notes.Add(noEffect(Ignored, "no service has network_mode: host or a macvlan network, so host_network has no effect."))
	}
	return errs
}

func (r *reader) localPorts(of Service) (all []launcher.LocalPort) {
	for _, p := range of.App.Ports {
		local := launcher.LocalPort{Protocol: p.Protocol, Listen: p.Listen, Host: of.App.Name, Target: p.Target, Count: p.Count}
		if p.Address.IsValid() {
			local.Address = p.Address.String()
		}
		switch {
		case !onLocalhost(p):
		case p.Count > maxLocalPorts:
			r.notes.Add(differs([]string{of.Name}, "localhost doesn't reach a range of more than %d ports. Use the name of the service.", maxLocalPorts))
		default:
			all = append(all, local)
		}
	}
	return all
}

func onLocalhost(p app.Published) bool { return !p.Address.IsValid() || p.Address.IsLoopback() }
