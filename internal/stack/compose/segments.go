package compose

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// This file maps Compose networks to Incus bridges. In Docker, a container has one interface per network. Here, an instance has a single interface
// for all its Compose networks, so the services are grouped by the set of networks that they join, and each group gets its own bridge.

// Segment describes the bridge that a service is attached to, and the service's names and address there.
type Segment struct {
	Index    int                 // index of the bridge; 0 is the stack's main bridge
	Gateway  netip.Prefix        // the server's address on the bridge, with the subnet's length; zero if any free subnet will do
	Networks map[string][]string // the service's host names, keyed by Docker's name of each network
	Internal bool                // all of the service's networks are internal
	Plain    bool                // all of the service's networks set the driver option encrypted: "false"
	Address  netip.Addr          // the service's fixed address, if any
}

// segmentKey is the entry for the network layout in Service.Keys, the digests by which a plan detects changes. It is absent if the stack only needs the
// default: a single bridge that is not internal, has no fixed subnet, and is not shared with other stacks.
const segmentKey = "networks (top level)"

// ParseSubnet parses an IPv4 subnet, and returns its first host address together with the prefix length.
func ParseSubnet(text string) (netip.Prefix, error) {
	subnet, err := netip.ParsePrefix(text)
	if err != nil || !subnet.Addr().Is4() || !subnet.Addr().IsGlobalUnicast() || subnet.Bits() < 8 || subnet.Bits() > 29 {
		return netip.Prefix{}, fmt.Errorf("%q is not an IPv4 subnet from /8 to /29, such as 172.30.5.0/24", text)
	}
	return netip.PrefixFrom(subnet.Masked().Addr().Next(), subnet.Bits()), nil
}

// isHostInSubnet reports whether address is in subnet, and is neither its network address nor its broadcast address.
func isHostInSubnet(subnet netip.Prefix, address netip.Addr) bool {
	return subnet.Contains(address.Prev()) && subnet.Contains(address.Next())
}

// noNetworkPrefix starts the key of the private, internal network that a service with network_mode: none gets. No key in a Compose file can start
// like this.
const noNetworkPrefix = "~none-"

// networksOf returns the sorted keys of a service's networks, other than macvlan networks. A service that shares the network of another service has
// that service's networks.
//
// A service may be left without networks, because it uses the host's network, has only macvlan networks, or the overrides ignore its networks. It
// then joins the networks of all other services so that it can reach them, preferring networks that are not shared with other stacks.
func (r *reader) networksOf(name string) []string {
	name = r.networkOwner(name)
	config := r.project.Services[name]
	if config.NetworkMode == "none" {
		return []string{noNetworkPrefix + name}
	}

	bridged := func(config types.ServiceConfig) []string {
		return slices.DeleteFunc(slices.Collect(maps.Keys(config.Networks)), r.isLAN)
	}
	keys := bridged(config)
	lacksNetworks := len(keys) == 0 && (config.NetworkMode == "" || config.NetworkMode == "host")
	if lacksNetworks || slices.Contains(r.Overrides[name].Ignore, "networks") {
		keys = nil
		for _, other := range r.project.Services { // take its unshared networks, or its shared ones if it has no others
			unshared := slices.DeleteFunc(bridged(other), r.isSharedNetwork)
			if keys = append(keys, unshared...); len(unshared) == 0 {
				keys = append(keys, bridged(other)...)
			}
		}
		if r.allInternal(keys) { // internal networks alone would give it no way out
			keys = append(keys, "default")
		}
		if keys = slices.Compact(slices.Sorted(slices.Values(keys))); len(keys) > 1 || slices.ContainsFunc(keys, r.isSharedNetwork) {
			r.notes.Add(differenceNote([]string{name}, "it has no networks of its own, so it joins %s to reach the other services.", strings.Join(keys, ", ")))
		}
	}

	if len(keys) == 0 {
		keys = []string{"default"}
	}
	return slices.Compact(slices.Sorted(slices.Values(keys)))
}

// isSharedNetwork reports whether a network is external or has a custom name, so that other stacks can join it too.
func (r *reader) isSharedNetwork(key string) bool {
	name := r.project.Networks[key].Name
	return name != "" && name != r.Name+"_"+key
}

// allInternal reports whether all networks with the given keys are internal.
func (r *reader) allInternal(keys []string) bool {
	return !slices.ContainsFunc(keys, func(key string) bool {
		return !r.project.Networks[key].Internal && !strings.HasPrefix(key, noNetworkPrefix)
	})
}

// namesOn returns the host names of a service on the network with the given key. It omits aliases that the service has only on other networks.
func (r *reader) namesOn(s Service, key string) []string {
	config := r.project.Services[s.Name]
	// s.Containers has the further names that Docker would give the container, such as shop-web-1.
	return slices.DeleteFunc(slices.Concat(s.Aliases, s.Containers), func(name string) bool {
		isName := func(alias string) bool { return strings.EqualFold(alias, name) }
		isAliasOn := func(key string) bool {
			return config.Networks[key] != nil && slices.ContainsFunc(config.Networks[key].Aliases, isName)
		}
		isOnAllNetworks := isName(s.Name) || isName(config.ContainerName) || isName(config.Hostname)
		isAliasOnlyElsewhere := !isAliasOn(key) && slices.ContainsFunc(slices.Collect(maps.Keys(config.Networks)), isAliasOn)
		return !isOnAllNetworks && isAliasOnlyElsewhere
	})
}

// gatewayOf returns the gateway address and prefix length of the first usable IPv4 subnet in a network's ipam, or the zero value if there is none.
func (r *reader) gatewayOf(key string) (gateway netip.Prefix) {
	for _, pool := range r.project.Networks[key].Ipam.Config {
		if pool == nil {
			continue
		}
		first, err := ParseSubnet(pool.Subnet)
		if err != nil || gateway.IsValid() {
			r.noteIgnoredFor("network "+key, "ipam", "only the first IPv4 subnet from /8 to /29 counts")
			continue
		}
		gateway = first
		if address, _ := netip.ParseAddr(pool.Gateway); isHostInSubnet(first, address) {
			gateway = netip.PrefixFrom(address, first.Bits())
		}
		if pool.IPRange != "" || len(pool.AuxiliaryAddresses) > 0 {
			r.noteIgnoredFor("network "+key, "ip_range and aux_addresses", "")
		}
	}
	return gateway
}

// bridge is a group of services that join exactly the same networks.
type bridge struct {
	networks           []string
	services           []*Service
	fixedAddressCounts map[string]int // by network key: the number of services with a fixed address on that network
	gateway            netip.Prefix
}

// groupByBridge groups the services by their networks. The first result is the main bridge, which is the first bridge with a fixed subnet, or else
// the bridge with the fewest networks.
func (r *reader) groupByBridge(services []Service) (all []*bridge) {
	for n, s := range services {
		keys := r.networksOf(s.Name)
		index := slices.IndexFunc(all, func(b *bridge) bool { return slices.Equal(b.networks, keys) })
		if index < 0 {
			index, all = len(all), append(all, &bridge{networks: keys, fixedAddressCounts: map[string]int{}})
		}
		all[index].services = append(all[index].services, &services[n])
		for key, config := range r.project.Services[s.Name].Networks {
			if config != nil && config.Ipv4Address != "" {
				all[index].fixedAddressCounts[key]++
			}
		}
	}

	slices.SortFunc(all, func(a, b *bridge) int {
		return cmp.Or(len(a.networks)-len(b.networks), slices.Compare(a.networks, b.networks))
	})

	// A network may span several bridges, but only one of them can have its subnet. Choose the bridge with the most fixed addresses in it.
	for _, key := range slices.Sorted(maps.Keys(r.project.Networks)) {
		spanned := slices.DeleteFunc(slices.Clone(all), func(b *bridge) bool { return !slices.Contains(b.networks, key) })
		if len(spanned) == 0 || !r.gatewayOf(key).IsValid() {
			continue
		}
		best := slices.MaxFunc(spanned, func(a, b *bridge) int { return a.fixedAddressCounts[key] - b.fixedAddressCounts[key] })
		best.gateway = cmp.Or(best.gateway, r.gatewayOf(key))
		if len(spanned) > 1 || best.gateway != r.gatewayOf(key) {
			r.noteOnce(Differs, "network %s: some of its services have further networks, and so an address outside its subnet.", key)
		}
	}

	main := max(0, slices.IndexFunc(all, func(b *bridge) bool { return b.gateway.IsValid() }))
	all[0], all[main] = all[main], all[0]
	if r.Subnet.IsValid() && r.Subnet.Masked() != all[0].gateway.Masked() { // the stack's argument `subnet` overrides the Compose files
		all[0].gateway = r.Subnet
	}
	return all
}

// assignSegments sets the Segment of each service.
func (r *reader) assignSegments(services []Service) {
	bridges, taken := r.groupByBridge(services), map[netip.Addr]bool{}
	for index, b := range bridges {
		taken[b.gateway.Addr()] = true
		for _, s := range b.services {
			segment := Segment{Index: index, Gateway: b.gateway, Networks: map[string][]string{}, Internal: r.allInternal(b.networks)}
			segment.Plain = r.allUnencrypted(b.networks)
			if segment.Plain {
				s.Keys["encrypted"] = digest(false)
			}

			// Anything but the default layout gets a digest under segmentKey. It is impossible on an overlay, a single OVN network for all services.
			isCustomLayout := len(bridges) > 1 || segment.Internal || segment.Gateway.IsValid()
			for _, key := range b.networks {
				name := cmp.Or(r.project.Networks[key].Name, r.Name+"_"+key)
				segment.Networks[name] = r.namesOn(*s, key)
				isCustomLayout = isCustomLayout || name != r.Name+"_"+key // a custom name lets other stacks join
				config := r.project.Services[s.Name].Networks[key]
				if config == nil || config.Ipv4Address == "" {
					continue
				}
				hasOneReplica := s.App.Replicas == 1 && !s.Deploy.Global
				// A service with one replica gets the first of its fixed addresses that is in the bridge's subnet and still free.
				if ip, _ := netip.ParseAddr(config.Ipv4Address); isHostInSubnet(b.gateway, ip) && !taken[ip] && !segment.Address.IsValid() && hasOneReplica {
					segment.Address, taken[ip] = ip, true
				} else {
					r.noteIgnoredFor(s.Name, "ipv4_address "+config.Ipv4Address, "an instance has one address, which must be free in the subnet of its bridge")
				}
			}

			switch {
			case r.UsesOverlay && isCustomLayout:
				r.noteIgnoredFor(s.Name, "networks", "an overlay is one network with a way out, which no other stack can join")
			case isCustomLayout:
				s.Segment, s.Keys[segmentKey] = segment, digest(segment.Networks, segment.Internal, segment.Gateway.String())
			case !r.UsesOverlay:
				s.Segment = segment
			}
		}
	}
}
