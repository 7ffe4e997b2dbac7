package incustest

import (
	"maps"
	"net/http"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file simulates proxy devices, which publish ports of an instance on the host, and the host's network interfaces.

// HostAddress is the address of the server's interface eth0.
const HostAddress = "192.0.2.10"

// WithDynamicNAT lets proxy devices use NAT as in Incus 7.0.2: they may listen on all addresses, and the instance needs no static address.
func WithDynamicNAT() Option { return WithExtensions("oci_network_config", incus.RecommendedExtension) }

// SetHostPorts sets the ports that are already in use by processes on the host.
func (s *Server) SetHostPorts(ports ...app.Published) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.host.ports = ports
}

// PortLeadsTo returns the name of the running instance that receives new connections to a port of a member, or "" if there is none. If several instances
// have a NAT device for the port, the device that started last wins, as it does in the kernel.
func (s *Server) PortLeadsTo(member, protocol, address string, port int) string {
	s.mu.Lock()
	defer s.mu.Unlock()

	to := app.Published{Address: netip.MustParseAddr(address), Protocol: protocol, Listen: port, Count: 1}
	winner, latest := "", -1
	for _, i := range s.sorted() {
		devices := s.devicesOf(i)
		for name, device := range devices {
			reaches := slices.ContainsFunc(app.Listeners(device), to.Overlaps) && (device["nat"] != "true" || !to.Address.IsLoopback())
			isHeld := device["nat"] == "true" && launcher.ParseHold(i.Config[launcher.HoldKey]).Blocks
			if reaches && !isHeld && i.Running() && i.Location == orDefault(member, "none") && i.proxies[name] > latest {
				winner, latest = i.Name, i.proxies[name]
			}
		}
	}
	return winner
}

// startProxies starts the proxy devices of an instance, except those that are unchanged from running, the devices that have already started. The caller
// holds the lock.
func (s *Server) startProxies(i *instance, running map[string]map[string]string) error {
	_, devices := s.expand(i)
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		if maps.Equal(device, running[name]) {
			continue
		}
		for _, l := range app.Listeners(device) {
			if cause := s.listenError(i, name, device, l); cause != "" {
				return refuse("Failed to start device %q: %s", name, cause)
			}
			if i.proxies == nil {
				i.proxies = map[string]int{}
			}
			s.host.proxies++
			i.proxies[name] = s.host.proxies
		}
	}
	return nil
}

// listenError returns Incus's message if a proxy device can't listen on l, or "" if it can. The caller holds the lock.
func (s *Server) listenError(i *instance, name string, device map[string]string, l app.Published) string {
	_, devices := s.expand(i)
	if device["nat"] == "true" {
		static := slices.ContainsFunc(slices.Collect(maps.Values(devices)), func(nic map[string]string) bool { return nic["ipv4.address"] != "" })
		if !static && !slices.Contains(s.extensions, "oci_network_config") {
			return "Instance has no static IPv4 address assigned to be used as the connect IP"
		}
		return ""
	}

	// Without NAT, the device opens a socket, which conflicts with the host's processes and with other such devices on the same member.
	taken := slices.Clone(s.host.ports)
	for _, other := range s.sorted() {
		_, theirs := s.expand(other)
		same := other.Project == i.Project && other.Name == i.Name
		if same {
			theirs = devices
		}
		for otherName, d := range theirs {
			isOtherActiveDevice := (same && otherName != name) || (!same && other.Running())
			if other.Location == i.Location && d["nat"] != "true" && isOtherActiveDevice {
				taken = append(taken, app.Listeners(d)...)
			}
		}
	}
	if slices.ContainsFunc(taken, l.Overlaps) {
		return "Error occurred when starting proxy device: Error: Failed to receive fd from listener process: " +
			"Failed to receive file descriptor via abstract unix socket"
	}
	return ""
}

// getNetworkState returns the addresses of an interface.
func (s *Server) getNetworkState(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	address, name := HostAddress, r.PathValue("network")
	if n := s.network(name); n != nil {
		address = n.subnet.Addr().String()
	} else if name != "eth0" {
		return nil, fail(http.StatusNotFound, "Network not found")
	}
	state := incus.InstanceStateNetwork{State: "up", Type: "broadcast"}
	if _, err := netip.ParseAddr(address); err == nil {
		state.Addresses = []incus.InstanceStateAddress{{Family: "inet", Address: address, Netmask: "24", Scope: "global"}}
	}

	ports := []string{"veth0a1b2c3d"}
	if name == DefaultNetwork && len(s.members) > 1 { // as in the lab, an extra interface on each member connects the bridge across the cluster
		ports = append(ports, "eth1")
	}
	return object(struct {
		incus.InstanceStateNetwork
		Bridge map[string][]string `json:"bridge"`
	}{state, map[string][]string{"upper_devices": ports}}), nil
}
