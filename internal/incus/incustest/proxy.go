package incustest

import (
	"maps"
	"net/http"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// HostAddress is the address of the server's interface eth0.
const HostAddress = "192.0.2.10"

// WithDynamicNAT lets proxy devices do NAT as in Incus 7.0.2: on all addresses, and without a static address.
func WithDynamicNAT() Option { return WithExtensions("oci_network_config", incus.RecommendedExtension) }

// SetHostPorts sets the ports on which processes of the server listen.
func (s *Server) SetHostPorts(ports ...app.Published) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.host.ports = ports
}

// PortLeadsTo returns the running instance of a member that gets new connections to a port; empty for none. If several have a NAT device
// for it, the kernel takes the one that started last.
func (s *Server) PortLeadsTo(member, protocol, address string, port int) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	to := app.Published{Address: netip.MustParseAddr(address), Protocol: protocol, Listen: port, Count: 1}
	winner, latest := "", -1
	for _, i := range s.sorted() {
		devices := s.devicesOf(i)
		for name, device := range devices {
			reaches := slices.ContainsFunc(app.Listeners(device), to.Overlaps) && (device["nat"] != "true" || !to.Address.IsLoopback())
			if reaches && i.Running() && i.Location == orDefault(member, "none") && i.proxies[name] > latest {
				winner, latest = i.Name, i.proxies[name]
			}
		}
	}
	return winner
}

// startProxies starts the proxy devices of an instance that are not in running. The caller holds the lock.
func (s *Server) startProxies(i *instance, running map[string]map[string]string) error {
	_, devices := s.expand(i)
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		if maps.Equal(device, running[name]) {
			continue
		}
		for _, l := range app.Listeners(device) {
			if cause := s.cannotListen(i, name, device, l); cause != "" {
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

// cannotListen returns why a proxy device can't start; empty if it can. The caller holds the lock.
func (s *Server) cannotListen(i *instance, name string, device map[string]string, l app.Published) string {
	_, devices := s.expand(i)
	if device["nat"] == "true" {
		static := slices.ContainsFunc(slices.Collect(maps.Values(devices)), func(nic map[string]string) bool { return nic["ipv4.address"] != "" })
		if !static && !slices.Contains(s.extensions, "oci_network_config") {
			return "Instance has no static IPv4 address assigned to be used as the connect IP"
		}
		return ""
	}
	taken := slices.Clone(s.host.ports)
	for _, other := range s.sorted() {
		_, theirs := s.expand(other)
		same := other.Project == i.Project && other.Name == i.Name
		if same {
			theirs = devices
		}
		for otherName, d := range theirs {
			if other.Location == i.Location && d["nat"] != "true" && ((same && otherName != name) || (!same && other.Running())) {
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
	if name == DefaultNetwork && len(s.members) > 1 { // as in the lab, a further interface of each member makes it span the cluster
		ports = append(ports, "eth1")
	}
	return object(struct {
		incus.InstanceStateNetwork
		Bridge map[string][]string `json:"bridge"`
	}{state, map[string][]string{"upper_devices": ports}}), nil
}
