package network

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// keyMembers is the tag of a bridge that has its members. From it, any apply can connect the bridge to its peers.
const keyMembers = app.TagPrefix + "members"

// members sums up the Members of a bridge. Its JSON names are part of app.Format.
type members struct {
	Generation int                 `json:"generation"`
	Apps       []string            `json:"apps"`
	Names      map[string]string   `json:"names"`
	Networks   map[string][]string `json:"networks"`
	Fixed      []netip.Addr        `json:"fixed,omitempty"`
	Internal   bool                `json:"internal,omitempty"`
	Sealed     bool                `json:"-"`
	// UsesHubs is false for a bridge that also lists its peers in other stacks, as releases up to 22a7f2de do. They drop this field.
	UsesHubs bool `json:"hubs,omitempty"`
	Addressing
}

func set(texts ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(texts...))))
}

func (l Layout) on(b Bridge) members {
	all := members{Generation: b.Generation, Names: map[string]string{}, Networks: map[string][]string{}, UsesHubs: true}
	for _, m := range slices.Backward(l.only(b)) {
		all.Apps = set(all.Apps, []string{m.App})
		all.Internal = m.Internal
		all.Sealed = m.Sealed
		maps.Copy(all.Names, m.Names)
		for network, names := range m.Networks {
			all.Networks[network] = set(all.Networks[network], names, m.Reserved, slices.Collect(maps.Values(m.Names)))
		}
		if m.Address.IsValid() && !slices.Contains(all.Fixed, m.Address) {
			all.Fixed = append(all.Fixed, m.Address)
		}
	}
	slices.SortFunc(all.Fixed, netip.Addr.Compare)
	return all
}

// segment is a bridge as the server has it, with the members that it should have.
type segment struct {
	incus.Network
	members
}

func segmentOf(have incus.Network) segment {
	s := segment{Network: have}
	if json.Unmarshal([]byte(have.Config[keyMembers]), &s.members) != nil {
		s.members = members{}
	}
	return s
}

func (s segment) owner() string { return app.OwnerOf(s.Config) }

// listsOtherStacks reports whether an earlier release has written the bridge last.
func (s segment) listsOtherStacks() bool { return len(s.Networks) > 0 && !s.UsesHubs }

func gatewayOf(network incus.Network) netip.Prefix {
	prefix, _ := netip.ParsePrefix(network.Config["ipv4.address"])
	return prefix
}

// namesFor returns the names that the members of another bridge see; none unless the two share a network.
func (s segment) namesFor(other segment) (names []string) {
	if s.Name == other.Name || (s.owner() == other.owner() && s.Generation != other.Generation) {
		return nil
	}
	for network := range other.Networks {
		names = set(names, s.Networks[network])
	}
	return names
}

// peers returns the bridges that share a network with this one. Those of its own stack come first.
func (s segment) peers(all []segment) []segment {
	peers := slices.DeleteFunc(slices.Clone(all), func(other segment) bool { return len(other.namesFor(s)) == 0 || !gatewayOf(other.Network).IsValid() })
	rank := func(other segment) string {
		if other.owner() == s.owner() {
			return ""
		}
		return other.owner()
	}
	slices.SortFunc(peers, func(a, b segment) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Generation, b.Generation), cmp.Compare(a.Name, b.Name))
	})
	return peers
}

// neighbours describes the other bridges, as one bridge sees them.
type neighbours struct {
	peers []segment
	hub   incus.Network // without a name if it has none
}

// config returns the keys that the provider keeps up to date. Each change makes Incus set the bridge up again, so none depends on instances.
func (s segment) config(known neighbours) map[string]string {
	config := map[string]string{
		"raw.dnsmasq": s.dnsmasq(known), "ipv4.dhcp.expiry": "8760h", // the firewall has the addresses, so they must outlast a long shutdown
		"security.acls": s.Name, "security.acls.default.ingress.action": "reject", "security.acls.default.egress.action": "allow", keyMembers: "",
	}
	if len(s.Networks)+len(s.Slots) > 0 {
		text, _ := json.Marshal(s.members) // can't fail for strings and addresses
		config[keyMembers] = string(text)
	}
	if known.hub.Name != "" {
		config["security.acls"] += "," + known.hub.Name
	}
	if s.Internal {
		config["security.acls.default.egress.action"] = "reject"
	}
	if gateway := gatewayOf(s.Network); s.Sealed && gateway.IsValid() { // the DHCP client of Incus 7.0 needs a router, so it gets one that doesn't exist
		s.Fixed = []netip.Addr{gateway.Addr().Next()}
		config["ipv4.dhcp.gateway"], config["ipv4.nat"] = s.Fixed[0].String(), "false"
	}
	if fixed := slices.Concat(s.taken(), s.Fixed, s.reservedAddresses(gatewayOf(s.Network))); len(fixed) > 0 {
		config["ipv4.dhcp.ranges"] = rangesWithout(gatewayOf(s.Network), fixed)
	}
	return config
}
