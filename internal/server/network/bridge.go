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

// This file defines bridgeState, which combines an Incus network with a summary of the services on it. The peers of a bridge and its desired Incus
// configuration are derived from that summary.

// keyMembers is the tag in which a bridge stores its memberSummary as JSON. With it, the apply of any stack can connect the bridge to its peers.
const keyMembers = app.TagPrefix + "members"

// memberSummary merges all Members of one bridge. Its JSON names are part of app.Format.
type memberSummary struct {
	Generation    int                 `json:"generation"` // a stack gets a new generation of bridges when its services are regrouped
	Apps          []string            `json:"apps"`
	Names         map[string]string   `json:"names"`           // maps each DNS name to the instance name that it resolves to
	Networks      map[string][]string `json:"networks"`        // the DNS names on each Compose network
	ConfiguredIPs []netip.Addr        `json:"fixed,omitempty"` // the ipv4_address of each service that has one
	Internal      bool                `json:"internal,omitempty"`
	Sealed        bool                `json:"-"`
	IsStatic      bool                `json:"static,omitempty"` // a member has a static address
	// UsesHubs is false for a legacy bridge. Releases up to commit 22a7f2de don't know this field, and drop it when they write the bridge.
	UsesHubs bool `json:"hubs,omitempty"`
	Addressing
}

// sortedUnion returns the strings of all lists, sorted and without duplicates.
func sortedUnion(texts ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(texts...))))
}

// summarize merges the members that are on bridge b. During an update, a layout lists the new members before the previous ones. summarize iterates
// backward, so that the new members win.
func (l Layout) summarize(b Bridge) memberSummary {
	all := memberSummary{Generation: b.Generation, Names: map[string]string{}, Networks: map[string][]string{}, UsesHubs: true}
	for _, m := range slices.Backward(l.membersOn(b)) {
		all.Apps = sortedUnion(all.Apps, []string{m.App})
		all.Internal = m.Internal
		all.Sealed = m.Sealed
		all.IsStatic = all.IsStatic || m.HasStaticAddress
		maps.Copy(all.Names, m.Names)
		for network, names := range m.Networks {
			instanceNames := slices.Collect(maps.Values(m.Names))
			all.Networks[network] = sortedUnion(all.Networks[network], names, m.ReservedNames, instanceNames)
		}
		if m.Address.IsValid() && !slices.Contains(all.ConfiguredIPs, m.Address) {
			all.ConfiguredIPs = append(all.ConfiguredIPs, m.Address)
		}
	}
	slices.SortFunc(all.ConfiguredIPs, netip.Addr.Compare)
	return all
}

// bridgeState is an Incus network together with its members: either those stored in its tags, or those that the layout gives it.
type bridgeState struct {
	incus.Network
	memberSummary
}

// parseBridge reads the members from a network's tags. A missing or invalid tag yields no members.
func parseBridge(current incus.Network) bridgeState {
	s := bridgeState{Network: current}
	if json.Unmarshal([]byte(current.Config[keyMembers]), &s.memberSummary) != nil {
		s.memberSummary = memberSummary{}
	}
	return s
}

// owner returns the name of the bridge's stack.
func (s bridgeState) owner() string { return app.StackOf(s.Config) }

// isLegacy reports whether the bridge was last written by a release without hubs, and so lists its peers in other stacks itself.
func (s bridgeState) isLegacy() bool { return len(s.Networks) > 0 && !s.UsesHubs }

// gatewayOf returns the server's address on a network with the prefix length of the subnet, or the zero value if there is none.
func gatewayOf(network incus.Network) netip.Prefix {
	prefix, _ := netip.ParsePrefix(network.Config["ipv4.address"])
	return prefix
}

// namesVisibleTo returns the DNS names on this bridge that services on other can resolve: the names on the Compose networks that both are on.
// Different generations of a stack's bridges don't see each other.
func (s bridgeState) namesVisibleTo(other bridgeState) (names []string) {
	if s.Name == other.Name || (s.owner() == other.owner() && s.Generation != other.Generation) {
		return nil
	}
	for network := range other.Networks {
		names = sortedUnion(names, s.Networks[network])
	}
	return names
}

// peers returns the bridges in all that share a Compose network with this bridge. Bridges of the same stack come first.
func (s bridgeState) peers(all []bridgeState) []bridgeState {
	isUnrelated := func(other bridgeState) bool {
		return len(other.namesVisibleTo(s)) == 0 || !gatewayOf(other.Network).IsValid()
	}
	peers := slices.DeleteFunc(slices.Clone(all), isUnrelated)

	// Sort by the name of the stack, with "" for this bridge's own stack.
	rank := func(other bridgeState) string {
		if other.owner() == s.owner() {
			return ""
		}
		return other.owner()
	}
	slices.SortFunc(peers, func(a, b bridgeState) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Generation, b.Generation), cmp.Compare(a.Name, b.Name))
	})
	return peers
}

// neighbours holds the other bridges that a bridge's configuration refers to.
type neighbours struct {
	peers []bridgeState
	hub   incus.Network // the zero value if the bridge uses no hub
}

// desiredConfig returns the config keys that the provider keeps up to date. Any change makes Incus set the bridge up again, so no value depends on
// the current instances.
func (s bridgeState) desiredConfig(related neighbours) map[string]string {
	config := map[string]string{
		"raw.dnsmasq":      s.dnsmasqConfig(related),
		"ipv4.dhcp.expiry": "8760h", // firewall rules contain the leased addresses, so leases must outlast a long shutdown
		"dns.mode":         "",      // the default, to which a rollback returns
		// Each bridge has an ACL of the same name. The empty value removes the tag from a bridge that no longer has members.
		"security.acls": s.Name, "security.acls.default.ingress.action": "reject", "security.acls.default.egress.action": "allow", keyMembers: "",
	}
	if len(s.Networks)+len(s.Slots) > 0 { // the bridge has members; Slots holds the addresses of their replicas
		text, _ := json.Marshal(s.memberSummary) // can't fail for strings and addresses
		config[keyMembers] = string(text)
	}
	if related.hub.Name != "" {
		config["security.acls"] += "," + related.hub.Name
	}
	if s.Internal {
		config["security.acls.default.egress.action"] = "reject"
	}

	switch gateway := gatewayOf(s.Network); {
	case !gateway.Addr().Is4():
	case s.Sealed: // it must have no route out. The DHCP client of Incus 7.0 requires a router, so DHCP announces an address that nothing uses.
		router := gateway.Addr().Next()
		config["ipv4.dhcp.gateway"], config["ipv4.nat"] = router.String(), "false"
		config["ipv4.dhcp.ranges"] = rangesIn(gateway, gateway.Addr(), router)
	case s.IsStatic:
		// By default, Incus writes a DHCP host file for the name of each instance, and rewrites the files of all bridges when it renames one.
		config["dns.mode"] = "dynamic"
		config["ipv4.dhcp.ranges"] = guestRanges(gateway, s.assignedAddresses())
	}
	return config
}

// guestRanges returns the addresses that DHCP may give to instances that are no services, such as the containers of `homelabops run`. They are at the end
// of the subnet, where allocate.go searches last, so that scaling a service doesn't restart dnsmasq.
func guestRanges(gateway netip.Prefix, fixed []netip.Addr) string {
	const bits = 26 // 64 addresses
	return rangesIn(netip.PrefixFrom(broadcastOf(gateway), max(gateway.Bits(), bits)), append(fixed, gateway.Addr())...)
}
