package incustest

import (
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// network is a network with its forwards. The server's lock guards all fields.
type network struct {
	incus.Network
	subnet   netip.Prefix // invalid if the network has no addresses
	forwards map[netip.Addr]*incus.NetworkForward
	inForce  map[netip.Addr]incus.NetworkForward // forwards that are applied, see putInForce
	leases   map[string]netip.Addr               // IP address of each MAC address
	statics  map[staticLease]string              // MAC address that has each static address
	defined  []string                            // cluster members on which a pending network is defined
}

// newNetwork returns a managed network. It has no addresses if subnet is empty.
func newNetwork(name, kind, subnet string) *network {
	n := &network{
		Network:  incus.Network{Name: name, Type: kind, Managed: true, Status: "Created", Config: map[string]string{"ipv6.address": "none"}},
		forwards: map[netip.Addr]*incus.NetworkForward{}, leases: map[string]netip.Addr{}, statics: map[staticLease]string{},
	}
	if subnet == "" {
		n.Config["ipv4.address"] = "none"
		return n
	}
	n.subnet = mustPrefix(subnet)
	n.Config["ipv4.address"] = subnet
	return n
}

// network returns a network by name. The caller holds the lock.
func (s *Server) network(name string) *network {
	for _, n := range s.networks {
		if n.Name == name {
			return n
		}
	}
	return nil
}

func (s *Server) listNetworks(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	shown := []incus.Network{}
	for _, n := range s.networks {
		shown = append(shown, n.Network)
	}
	shown = append(shown, incus.Network{Name: "eth0", Type: "physical", Config: map[string]string{}})
	return list(r, shown, func(n incus.Network) string { return "/1.0/networks/" + n.Name }), nil
}

func (s *Server) getNetwork(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.network(r.PathValue("network"))
	if n == nil {
		return nil, fail(http.StatusNotFound, "Network not found")
	}
	shown := n.Network
	shown.UsedBy = s.usersOfNetwork(n)
	return objectWithETag(shown, etagOf(n.Network)), nil
}

// usersOfNetwork returns the URLs of the instances and the profiles that have a device on a network. The caller holds the lock.
func (s *Server) usersOfNetwork(n *network) (urls []string) {
	isOn := func(devices map[string]map[string]string) bool {
		return slices.ContainsFunc(slices.Collect(maps.Values(devices)), func(device map[string]string) bool { return networkOf(device) == n.Name })
	}
	for _, i := range s.instances {
		if isOn(i.Devices) {
			urls = append(urls, "/1.0/instances/"+i.Name)
		}
	}
	for _, profile := range s.profiles {
		if isOn(profile.Devices) {
			urls = append(urls, "/1.0/profiles/"+profile.Name)
		}
	}
	slices.Sort(urls)
	return urls
}

// forwarding returns the network named in a request to the network forwards API. The caller holds the lock.
func (s *Server) forwarding(r *http.Request) (*network, error) {
	n := s.network(r.PathValue("network"))
	if n == nil {
		return nil, fail(http.StatusNotFound, "Failed loading network: Network not found")
	}
	return n, nil
}

// forward returns the network forward that a request reads or changes, and its network. The string argument is the prefix of the
// "not found" message. The caller holds the lock.
func (s *Server) forward(r *http.Request, doing string) (*network, *incus.NetworkForward, error) {
	n, err := s.forwarding(r)
	if err != nil {
		return nil, nil, err
	}
	listen, err := netip.ParseAddr(r.PathValue("listen"))
	if err != nil || n.forwards[listen] == nil {
		return nil, nil, fail(http.StatusNotFound, doing+"Network forward not found")
	}
	return n, n.forwards[listen], nil
}

func (s *Server) listForwards(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, err := s.forwarding(r)
	if err != nil {
		return nil, err
	}
	shown := []incus.NetworkForward{}
	for _, forward := range n.forwards {
		shown = append(shown, *forward)
	}
	slices.SortFunc(shown, func(a, b incus.NetworkForward) int { return strings.Compare(a.ListenAddress, b.ListenAddress) })
	return list(r, shown, func(f incus.NetworkForward) string { return "/1.0/networks/" + n.Name + "/forwards/" + f.ListenAddress }), nil
}

func (s *Server) getForward(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, forward, err := s.forward(r, "")
	if err != nil {
		return nil, err
	}
	return objectWithETag(*forward, etagOf(*forward)), nil
}

func (s *Server) postForward(r *http.Request) (reply, error) {
	var post incus.NetworkForward
	if err := read(r, &post); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n, err := s.forwarding(r)
	if err != nil {
		return nil, err
	}
	listen, err := netip.ParseAddr(post.ListenAddress)
	if err != nil {
		return nil, fail(http.StatusInternalServerError, fmt.Sprintf("Failed creating forward: Failed parsing address forward listen address %q: invalid CIDR address: %s/32", post.ListenAddress, post.ListenAddress))
	}
	if n.forwards[listen] != nil {
		return nil, fail(http.StatusConflict, "Failed creating forward: A forward for that listen address already exists")
	}
	if err := n.check(post); err != nil {
		return nil, fail(http.StatusInternalServerError, "Failed creating forward: "+err.Error())
	}
	location, err := s.memberFor(r.URL.Query().Get("target"))
	if err != nil {
		return nil, err
	}
	post.Location = location
	n.forwards[listen] = filledForward(post)
	n.putInForce(r)
	return created("/1.0/networks/" + n.Name + "/forwards/" + listen.String()), nil
}

// filledForward replaces nil fields with empty ones.
func filledForward(forward incus.NetworkForward) *incus.NetworkForward {
	if forward.Config == nil {
		forward.Config = map[string]string{}
	}
	if forward.Ports == nil {
		forward.Ports = []incus.NetworkForwardPort{}
	}
	return &forward
}

// patchForward merges configuration into a forward and replaces its ports if the patch has any. Like Incus, it ignores
// If-Match.
func (s *Server) patchForward(r *http.Request) (reply, error) {
	var patch incus.NetworkForward
	if err := read(r, &patch); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n, forward, err := s.forward(r, "Failed updating forward: ")
	if err != nil {
		return nil, err
	}
	changed := *forward
	changed.Description, changed.Config = patch.Description, maps.Clone(forward.Config)
	maps.Copy(changed.Config, patch.Config)
	if patch.Ports != nil {
		changed.Ports = patch.Ports
	}
	if err := n.check(changed); err != nil {
		return nil, fail(http.StatusInternalServerError, "Failed updating forward: "+err.Error())
	}
	if !reflect.DeepEqual(changed, *forward) { // Incus applies the forwards again only if something has changed
		*forward = changed
		n.putInForce(r)
	}
	return empty(), nil
}

func (s *Server) deleteForward(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, forward, err := s.forward(r, "Failed deleting forward: ")
	if err != nil {
		return nil, err
	}
	delete(n.forwards, netip.MustParseAddr(forward.ListenAddress))
	n.putInForce(r)
	return empty(), nil
}

// putInForce applies all stored forwards of the network, unless a test has called Overtake for the request. The caller
// holds the lock.
func (n *network) putInForce(r *http.Request) {
	if scriptedOf(r).overtaken {
		return
	}
	n.inForce = map[netip.Addr]incus.NetworkForward{}
	for listen, forward := range n.forwards {
		n.inForce[listen] = *forward
	}
}

// check validates a forward's configuration and ports like Incus.
func (n *network) check(forward incus.NetworkForward) error {
	for name := range forward.Config {
		if name != "target_address" && !strings.HasPrefix(name, "user.") {
			return refuse("Invalid option %q", name)
		}
	}
	taken := map[string]bool{}
	for at, port := range forward.Ports {
		where := fmt.Sprintf("in port specification %d", at)
		target, err := netip.ParseAddr(port.TargetAddress)
		listens := ports(port.ListenPort)
		switch {
		case port.Protocol != "tcp" && port.Protocol != "udp":
			return refuse("Invalid port protocol %s, protocol must be one of: tcp, udp", where)
		case err != nil:
			return refuse("Invalid target address %s", where)
		case n.subnet.IsValid() && !n.subnet.Contains(target):
			return refuse("Target address is not within the network subnet %s", where)
		case port.ListenPort == "":
			return refuse("Missing listen port %s", where)
		case listens == nil:
			return refuse("Invalid listen port %s", where)
		}
		if targets := ports(port.TargetPort); port.TargetPort != "" && len(targets) != 1 && len(targets) != len(listens) {
			return refuse("Mismatch of listen port(s) and target port(s) count %s", where)
		}
		for _, listen := range listens {
			id := port.Protocol + " " + strconv.Itoa(listen)
			if taken[id] {
				return refuse("Duplicate listen port %d for protocol %q %s", listen, port.Protocol, where)
			}
			taken[id] = true
		}
	}
	return nil
}

// ports expands a list of ports and ranges. It returns nil for an invalid list.
func ports(text string) []int {
	var out []int
	for part := range strings.SplitSeq(text, ",") {
		first, last, ranged := strings.Cut(strings.TrimSpace(part), "-")
		from, err := strconv.Atoi(first)
		to := from
		if err == nil && ranged {
			to, err = strconv.Atoi(last)
		}
		if err != nil || from < 1 || to > 65535 || to < from {
			return nil
		}
		for port := from; port <= to; port++ {
			out = append(out, port)
		}
	}
	return out
}
