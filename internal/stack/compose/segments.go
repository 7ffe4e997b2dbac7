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

// Segment is the place of a service in the networks. Services with the same networks share a bridge.
type Segment struct {
	Index    int                 // of its bridge; 0 for the main one
	Gateway  netip.Prefix        // the server's address and the subnet; invalid for any free one
	Networks map[string][]string // the service's names, by the name of each network in Docker
	Internal bool                // all its networks are internal
	Plain    bool                // all its networks have encrypted: "false"
	Address  netip.Addr          // if it is fixed

}

// segmentKey is the entry of Service.Keys for a service that needs more than the one open bridge of a stack.
const segmentKey = "networks (top level)"

// ParseSubnet returns the first address of a subnet, with its length.
func ParseSubnet(text string) (netip.Prefix, error) {
	subnet, err := netip.ParsePrefix(text)
	if err != nil || !subnet.Addr().Is4() || !subnet.Addr().IsGlobalUnicast() || subnet.Bits() < 8 || subnet.Bits() > 29 {
		return netip.Prefix{}, fmt.Errorf("%q is not an IPv4 subnet from /8 to /29, such as 172.30.5.0/24", text)
	}
	return netip.PrefixFrom(subnet.Masked().Addr().Next(), subnet.Bits()), nil
}

func isHostOf(subnet netip.Prefix, address netip.Addr) bool {
	return subnet.Contains(address.Prev()) && subnet.Contains(address.Next())
}

// noNetwork begins the key of the internal network that a service with network_mode: none has to itself. No file can write such a key.
const noNetwork = "~none-"

// networksOf returns the keys of a service's networks. If overrides has taken its networks, it is on all of the stack's own.
func (r *reader) networksOf(name string) []string {
	name = r.lenderOf(name)
	config := r.project.Services[name]
	if config.NetworkMode == "none" {
		return []string{noNetwork + name}
	}

	bridged := func(config types.ServiceConfig) []string {
		return slices.DeleteFunc(slices.Collect(maps.Keys(config.Networks)), r.isLAN)
	}
	keys := bridged(config)
	if (len(keys) == 0 && (config.NetworkMode == "" || config.NetworkMode == "host")) || slices.Contains(r.Overrides[name].Ignore, "networks") {
		keys = nil
		for _, other := range r.project.Services {
			own := slices.DeleteFunc(bridged(other), r.shared)
			if keys = append(keys, own...); len(own) == 0 {
				keys = append(keys, bridged(other)...)
			}
		}
		if r.internal(keys) {
			keys = append(keys, "default")
		}
		if keys = slices.Compact(slices.Sorted(slices.Values(keys))); len(keys) > 1 || slices.ContainsFunc(keys, r.shared) {
			r.notes.Add(differs([]string{name}, "it has no networks of its own, so it joins %s to reach the other services.", strings.Join(keys, ", ")))
		}
	}
	if len(keys) == 0 {
		keys = []string{"default"}
	}
	return slices.Compact(slices.Sorted(slices.Values(keys)))
}

// shared reports whether a network has a name that is meant for other stacks too.
func (r *reader) shared(key string) bool {
	name := r.project.Networks[key].Name
	return name != "" && name != r.Name+"_"+key
}

func (r *reader) internal(keys []string) bool {
	return !slices.ContainsFunc(keys, func(key string) bool { return !r.project.Networks[key].Internal && !strings.HasPrefix(key, noNetwork) })
}

// namesOn returns the names of a service without the aliases that it has only on other networks.
func (r *reader) namesOn(s Service, key string) []string {
	config := r.project.Services[s.Name]
	return slices.DeleteFunc(slices.Concat(s.Aliases, s.Containers), func(name string) bool {
		is := func(alias string) bool { return strings.EqualFold(alias, name) }
		on := func(key string) bool {
			return config.Networks[key] != nil && slices.ContainsFunc(config.Networks[key].Aliases, is)
		}
		everywhere := is(s.Name) || is(config.ContainerName) || is(config.Hostname)
		return !everywhere && !on(key) && slices.ContainsFunc(slices.Collect(maps.Keys(config.Networks)), on)
	})
}

// gatewayOf returns the first IPv4 subnet of a network's ipam, with the server's address.
func (r *reader) gatewayOf(key string) (gateway netip.Prefix) {
	for _, pool := range r.project.Networks[key].Ipam.Config {
		if pool == nil {
			continue
		}
		first, err := ParseSubnet(pool.Subnet)
		if err != nil || gateway.IsValid() {
			r.ignoreIn("network "+key, "ipam", "only the first IPv4 subnet from /8 to /29 counts")
			continue
		}
		gateway = first
		if address, _ := netip.ParseAddr(pool.Gateway); isHostOf(first, address) {
			gateway = netip.PrefixFrom(address, first.Bits())
		}
		if pool.IPRange != "" || len(pool.AuxiliaryAddresses) > 0 {
			r.ignoreIn("network "+key, "ip_range and aux_addresses", "")
		}
	}
	return gateway
}

// bridge is the services that have the same networks.
type bridge struct {
	networks []string
	services []*Service
	fixed    map[string]int // the number of fixed addresses on each network
	gateway  netip.Prefix
}

// bridges groups the services. The main bridge comes first: one with a subnet, or else one with few networks.
func (r *reader) bridges(services []Service) (all []*bridge) {
	for n, s := range services {
		keys := r.networksOf(s.Name)
		at := slices.IndexFunc(all, func(b *bridge) bool { return slices.Equal(b.networks, keys) })
		if at < 0 {
			at, all = len(all), append(all, &bridge{networks: keys, fixed: map[string]int{}})
		}
		all[at].services = append(all[at].services, &services[n])
		for key, config := range r.project.Services[s.Name].Networks {
			if config != nil && config.Ipv4Address != "" {
				all[at].fixed[key]++
			}
		}
	}
	slices.SortFunc(all, func(a, b *bridge) int {
		return cmp.Or(len(a.networks)-len(b.networks), slices.Compare(a.networks, b.networks))
	})
	for _, key := range slices.Sorted(maps.Keys(r.project.Networks)) {
		on := slices.DeleteFunc(slices.Clone(all), func(b *bridge) bool { return !slices.Contains(b.networks, key) })
		if len(on) == 0 || !r.gatewayOf(key).IsValid() {
			continue
		}
		best := slices.MaxFunc(on, func(a, b *bridge) int { return a.fixed[key] - b.fixed[key] })
		best.gateway = cmp.Or(best.gateway, r.gatewayOf(key))
		if len(on) > 1 || best.gateway != r.gatewayOf(key) {
			r.note(Differs, "network %s: some of its services have further networks, and so an address outside its subnet.", key)
		}
	}
	main := max(0, slices.IndexFunc(all, func(b *bridge) bool { return b.gateway.IsValid() }))
	all[0], all[main] = all[main], all[0]
	if r.Subnet.IsValid() && r.Subnet.Masked() != all[0].gateway.Masked() {
		all[0].gateway = r.Subnet
	}
	return all
}

// place sets the Segment of each service.
func (r *reader) place(services []Service) {
	bridges, taken := r.bridges(services), map[netip.Addr]bool{}
	for index, b := range bridges {
		taken[b.gateway.Addr()] = true
		for _, s := range b.services {
			at := Segment{Index: index, Gateway: b.gateway, Networks: map[string][]string{}, Internal: r.internal(b.networks)}
			at.Plain = r.isPlain(b.networks)
			if at.Plain && r.honours(SwarmLevel, s.Name, "the network without encryption") {
				s.Keys["encrypted"] = digest(false)
			}
			special := len(bridges) > 1 || at.Internal || at.Gateway.IsValid()
			for _, key := range b.networks {
				name := cmp.Or(r.project.Networks[key].Name, r.Name+"_"+key)
				at.Networks[name], special = r.namesOn(*s, key), special || name != r.Name+"_"+key
				config := r.project.Services[s.Name].Networks[key]
				if config == nil || config.Ipv4Address == "" {
					continue
				}
				single := s.App.Replicas == 1 && !s.Deploy.Global
				if ip, _ := netip.ParseAddr(config.Ipv4Address); isHostOf(b.gateway, ip) && !taken[ip] && !at.Address.IsValid() && single {
					at.Address, taken[ip] = ip, true
				} else {
					r.ignoreIn(s.Name, "ipv4_address "+config.Ipv4Address, "an instance has one address, which must be free in the subnet of its bridge")
				}
			}
			switch {
			case r.Overlay && special:
				r.ignoreIn(s.Name, "networks", "an overlay is one network with a way out, which no other stack can join")
			case special:
				s.Segment, s.Keys[segmentKey] = at, digest(at.Networks, at.Internal, at.Gateway.String())
			case !r.Overlay:
				s.Segment = at
			}
		}
	}
}

// withoutSegment puts a service on the one open bridge that 4a513180 gave to a stack. It reports whether that makes a difference.
func (s *Service) withoutSegment() bool {
	differs := s.Keys[segmentKey] != ""
	delete(s.Keys, segmentKey)
	s.Segment, s.Containers = Segment{}, nil // a new name would make Incus set the bridge up again
	return differs
}
