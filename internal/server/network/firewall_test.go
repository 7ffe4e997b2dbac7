package network

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// bridge returns a bridge with the subnet 10.0.N.0/24, and with one service that is on some networks.
func bridge(n int, stack, service string, access Access, networks ...string) bridgeState {
	access.Networks = map[string][]string{}
	for _, name := range networks {
		access.Networks[name] = []string{service}
	}
	config := map[string]string{app.KeyStack: stack, "ipv4.address": fmt.Sprintf("10.0.%d.1/24", n)}
	have := incus.Network{Name: fmt.Sprint("hl-", n), Type: "bridge", Config: config}
	return bridgeState{have, Layout{{App: stack + "-" + service, Access: access}}.summarize(Bridge{})}
}

// has reports whether the source or the destination of a rule includes an address.
func has(subjects string, address netip.Addr) bool {
	return subjects == "" || slices.ContainsFunc(strings.Split(subjects, ","), func(subject string) bool {
		if subnet, err := netip.ParsePrefix(subject); err == nil {
			return subnet.Contains(address)
		}
		first, last, isRange := strings.Cut(subject, "-")
		if !isRange {
			last = first
		}
		return netip.MustParseAddr(first).Compare(address) <= 0 && address.Compare(netip.MustParseAddr(last)) <= 0
	})
}

// admits reports whether any rule allows a packet such as "10.0.2.9 10.0.1.9 tcp 80".
func admits(rules []incus.NetworkACLRule, packet string) bool {
	words := strings.Fields(packet)
	from, to := netip.MustParseAddr(words[0]), netip.MustParseAddr(words[1])
	return slices.ContainsFunc(rules, func(rule incus.NetworkACLRule) bool {
		port := rule.Protocol == "" || (rule.Protocol == words[2] && rule.DestinationPort == words[3])
		return rule.Action == "allow" && rule.State == "enabled" && has(rule.Source, from) && has(rule.Destination, to) && port
	})
}

// otherNetworks is a fake server with the bridge incusbr0 in 10.0.7.0/24, and with other networks whose packets never arrive unchanged.
type otherNetworks struct{ Incus }

func (otherNetworks) GetNetwork(_ context.Context, name string) (*incus.Network, error) {
	have, exists := map[string]incus.Network{
		"incusbr0": {Type: "bridge", Config: map[string]string{"ipv4.address": "10.0.7.1/24"}},
		"overlay":  {Type: "ovn", Config: map[string]string{"ipv4.address": "10.0.7.1/24"}},
		"ipv6only": {Type: "bridge", Config: map[string]string{"ipv4.address": "none"}},
	}[name]
	if !exists {
		return nil, incus.ErrNotFound
	}
	return &have, nil
}

// viewOf returns the view of a server with some bridges.
func viewOf(all ...bridgeState) stackView {
	v := stackView{desiredRoster: roster{}}
	for _, s := range all {
		v.desiredRoster[s.Name] = newRosterEntry("", s)
	}
	v.desiredRoster.assignHubs(nil)
	return v
}

// hubsOf gives each hub a bridge with the address 10.9.9.1.
func hubsOf(v stackView) hubBridges {
	all := hubBridges{}
	for name := range v.desiredRoster.hubs("") {
		all[name] = incus.Network{Name: name, Config: map[string]string{"ipv4.address": "10.9.9.1/24"}}
	}
	return all
}

// aclOf returns the rules of all ACLs that a bridge has after an apply.
func aclOf(t *testing.T, s bridgeState, others []bridgeState, instances []incus.Instance, present []incus.NetworkACLRule) incus.NetworkACL {
	t.Helper()
	v := viewOf(append(others, s)...)
	known := v.neighboursOf(s, hubsOf(v))
	acl := incus.NetworkACL{Ingress: slices.Clone(present)}
	s.allowPeers(known.peers)(&acl)
	s.setAntiSpoofingRule(&acl)

	var err error
	acl.Ingress, err = firewall{s, otherNetworks{}, inventory.Project{Instances: instances}}.ingressRules(t.Context(), acl.Ingress)
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range strings.Split(s.desiredConfig(known)["security.acls"], ",")[1:] {
		h, exists := v.desiredRoster.hubs("")[name]
		if !exists {
			t.Fatalf("the bridge has the ACL %q", name)
		}
		acl.Ingress = append(acl.Ingress, h.acl(v.desiredRoster.bridges()).Ingress...)
		acl.Egress = append(acl.Egress, h.acl(v.desiredRoster.bridges()).Egress...)
	}
	return acl
}

// ofEarlierRelease returns a legacy bridge, as written by commit 22a7f2de.
func ofEarlierRelease(s bridgeState) bridgeState {
	s.UsesHubs = false
	return s
}

func leaves(s bridgeState, acl incus.NetworkACL, packet string) bool {
	return s.desiredConfig(neighbours{})["security.acls.default.egress.action"] == "allow" || admits(acl.Egress, packet)
}

func TestWhichBridgesReachEachOther(t *testing.T) {
	open, internal := Access{}, Access{Internal: true}
	former := bridge(2, "shop", "web", open, "shop_default")
	former.Generation = 1
	older := bridge(2, "proxy", "caddy", open, "proxy")
	older.Generation = 1
	elsewhere := bridge(2, "proxy", "caddy", open, "proxy")
	elsewhere.Config[app.KeyProject] = "other"
	overlay := bridge(2, "proxy", "caddy", open, "proxy")
	overlay.Type = "ovn"
	wiki := bridge(3, "wiki", "web", open, "proxy", "mail")
	unaddressed := bridge(2, "proxy", "caddy", open, "proxy")
	unaddressed.Config["ipv4.address"] = "none"

	for _, c := range []struct {
		what          string
		own, other    bridgeState
		enters, exits bool
	}{
		{"another stack", bridge(1, "shop", "db", open, "shop_default"), bridge(2, "blog", "web", open, "blog_default"), false, true},
		{"another stack on a shared network", bridge(1, "shop", "db", open, "proxy"), bridge(2, "proxy", "caddy", open, "proxy"), true, true},
		{"one of another generation", bridge(1, "shop", "db", open, "proxy"), older, true, true},
		{"one without addresses", bridge(1, "shop", "db", open, "proxy"), unaddressed, false, true},
		{"its own stack on another network", bridge(1, "shop", "db", open, "shop_back"), bridge(2, "shop", "web", open, "shop_front"), false, true},
		{"its own stack on both networks", bridge(1, "shop", "db", open, "shop_back"), bridge(2, "shop", "web", open, "shop_back", "shop_front"), true, true},
		{"the former generation of its own stack", bridge(1, "shop", "db", open, "shop_default"), former, false, true},
		{"a peer of an internal bridge", bridge(1, "shop", "db", internal, "shop_back"), bridge(2, "shop", "web", open, "shop_back"), true, true},
		{"a stranger to an internal bridge", bridge(1, "shop", "db", internal, "shop_back"), bridge(2, "blog", "web", open, "blog_default"), false, false},
		{"another stack that joins its own network", bridge(1, "shop", "db", open, "shop_default"), bridge(2, "blog", "web", open, "shop_default"), true, true},
		{"another project on a network of that name", bridge(1, "shop", "db", open, "proxy"), elsewhere, false, true},
		{"an overlay on a network of that name", bridge(1, "shop", "db", open, "proxy"), overlay, false, true},
		{"a peer of its peer", bridge(1, "shop", "db", open, "proxy"), bridge(2, "blog", "web", open, "mail"), false, true},
		{"a peer on its second shared network", bridge(1, "shop", "db", open, "proxy", "mail"), bridge(2, "blog", "web", open, "mail"), true, true},
		{"another stack beside an internal bridge", bridge(1, "shop", "db", internal, "proxy"), bridge(2, "blog", "web", open, "proxy"), true, true},
		{"a peer of an internal bridge's peer", bridge(1, "shop", "db", internal, "proxy"), bridge(2, "blog", "web", open, "mail"), false, false},
	} {
		for form, own := range map[string]bridgeState{"now": c.own, "in an earlier release": ofEarlierRelease(c.own)} {
			acl := aclOf(t, own, []bridgeState{c.other, wiki}, nil, nil)
			enters, exits := admits(acl.Ingress, "10.0.2.9 10.0.1.9 tcp 80"), leaves(own, acl, "10.0.1.9 10.0.2.9 tcp 80")
			if enters != c.enters || exits != c.exits {
				t.Errorf("%s, %s: its packets enter: %t; packets to it leave: %t", c.what, form, enters, exits)
			}

			if admits(acl.Ingress, "192.0.2.9 10.0.1.9 tcp 80") || own.desiredConfig(neighbours{})["security.acls.default.ingress.action"] != "reject" {
				t.Errorf("%s, %s: a packet from outside enters", c.what, form)
			}
			if own.Internal && (leaves(own, acl, "10.0.1.9 192.0.2.9 tcp 80") || leaves(own, acl, "10.0.1.9 10.0.2.1 tcp 22")) {
				t.Errorf("%s, %s: a packet leaves for the internet or the server", c.what, form)
			}
		}
		if peers := c.own.peers([]bridgeState{c.own}); len(peers) > 0 {
			t.Errorf("%s: the bridge is its own peer", c.what)
		}
	}
}

func TestOpenBridgeNeedsNoRulesToReachItsPeers(t *testing.T) {
	s := bridge(1, "shop", "db", Access{}, "proxy")
	s.Link = &Link{Nodes: map[string]LinkNode{"m2": {Endpoint: netip.MustParseAddr("192.0.2.2")}}}
	peers := []bridgeState{bridge(2, "proxy", "caddy", Access{}, "proxy"), bridge(3, "shop", "web", Access{}, "proxy")}
	if acl := aclOf(t, s, peers, nil, nil); len(acl.Egress) != 1 || acl.Egress[0].Action != "drop" {
		t.Errorf("got %+v", acl.Egress)
	}
}

func TestABridgeLetsOutOnlyItsOwnAddresses(t *testing.T) {
	for _, c := range []struct {
		routes, from, to string
		passes           bool
	}{
		{"", "10.0.1.9", "10.0.2.9", true},
		{"", "10.0.2.0", "10.0.2.9", false},
		{"", "10.0.0.255", "192.0.2.9", false},
		{"", "192.0.2.9", "10.0.1.1", false},
		{"", "192.0.2.9", "10.0.1.8", true}, // from one replica to another
		{"10.8.0.0/24, 9.0.0.0/8", "10.8.0.2", "192.0.2.9", true},
		{"10.8.0.0/24, 9.0.0.0/8", "9.0.0.2", "192.0.2.9", true},
		{"10.8.0.0/24, 9.0.0.0/8", "10.0.2.8", "10.0.2.9", false},
		{"0.0.0.0/0", "10.0.2.8", "10.0.2.9", true},
	} {
		s := bridge(1, "shop", "db", Access{})
		var acl incus.NetworkACL
		viewOf(s).aclEdit(s, true)(&acl)
		s.Config["ipv4.routes"] = c.routes
		viewOf(s).aclEdit(s, false)(&acl)

		isDropped := slices.ContainsFunc(acl.Egress, func(rule incus.NetworkACLRule) bool {
			return rule.Action == "drop" && has(rule.Source, netip.MustParseAddr(c.from)) && has(rule.Destination, netip.MustParseAddr(c.to))
		})
		if isDropped == c.passes {
			t.Errorf("%+v: the rules are %+v", c, acl.Egress)
		}
	}

	var acl incus.NetworkACL
	s := bridge(1, "shop", "db", Access{})
	viewOf(s).aclEdit(s, false)(&acl)
	s.Config["ipv4.address"] = "none"
	viewOf(s).aclEdit(s, true)(&acl)
	if len(acl.Egress) > 0 {
		t.Errorf("a bridge of an earlier release, or one without addresses, gets %+v", acl.Egress)
	}
}

// The applies of other stacks know only the tags of a bridge.
func TestTagsOfABridgeSayWhoItsPeersAre(t *testing.T) {
	proxy := bridge(2, "proxy", "caddy", Access{}, "proxy")
	for _, networks := range [][]string{{"proxy"}, nil} {
		s := bridge(1, "shop", "db", Access{}, networks...)
		maps.Copy(s.Config, s.desiredConfig(neighbours{}))
		if peers := proxy.peers([]bridgeState{parseBridge(s.Network)}); len(peers) != len(networks) || (s.Config[keyMembers] == "") != (networks == nil) {
			t.Errorf("on the networks %q, it has %d peers and the tag %s", networks, len(peers), s.Config[keyMembers])
		}
	}
}

func TestWhatLeavesASandbox(t *testing.T) {
	sealed := bridge(1, "sandbox", "db", Access{Internal: true, Sealed: true})
	acl := aclOf(t, sealed, []bridgeState{bridge(2, "shop", "db", Access{}, "shop_default")}, nil, nil)
	for to, want := range map[string]bool{"10.0.1.9": true, "10.0.1.1": false, "10.0.2.9": false, "10.0.2.1": false, "192.0.2.9": false} {
		if got := leaves(sealed, acl, "10.0.1.8 "+to+" tcp 80"); got != want {
			t.Errorf("a packet to %s passes: %t", to, got)
		}
	}

	for _, c := range []struct {
		access Access
		want   string
	}{
		{Access{Internal: true, Sealed: true}, `router "10.0.1.2", NAT "false", leases "10.0.1.3-10.0.1.254", names "no-resolv"`},
		{Access{Internal: true}, `router "", NAT "", leases "", names "no-resolv"`},
		{Access{}, `router "", NAT "", leases "", names ""`},
		{Access{HasStaticAddress: true}, `router "", NAT "", leases "10.0.1.193-10.0.1.254", names ""`},
	} {
		config := bridge(1, "sandbox", "db", c.access).desiredConfig(neighbours{})
		got := fmt.Sprintf("router %q, NAT %q, leases %q, names %q",
			config["ipv4.dhcp.gateway"], config["ipv4.nat"], config["ipv4.dhcp.ranges"], config["raw.dnsmasq"])
		if got != c.want {
			t.Errorf("%+v: got %s", c.access, got)
		}
	}
}

func TestWhatPassesToTheTunnel(t *testing.T) {
	link := Link{Address: netip.MustParseAddr("10.0.1.2"), Port: FirstPort}
	alone := link
	link.Nodes = map[string]LinkNode{"m2": {Endpoint: netip.MustParseAddr("192.0.2.2")}}
	for _, c := range []struct {
		link             *Link
		node, own, proto string
		passes           bool
	}{
		{&link, "192.0.2.2", "10.0.1.2", "udp 51821", true},
		{&link, "192.0.2.9", "10.0.1.2", "udp 51821", false},
		{&link, "192.0.2.2", "10.0.1.9", "udp 51821", false},
		{&link, "192.0.2.2", "10.0.1.2", "udp 53", false},
		{&alone, "192.0.2.2", "10.0.1.2", "udp 51821", false},
		{nil, "192.0.2.2", "10.0.1.2", "udp 51821", false},
	} {
		s := bridge(1, "shop", "db", Access{Internal: true})
		s.Link = c.link
		acl := aclOf(t, s, nil, nil, nil)
		enters, exits := admits(acl.Ingress, c.node+" "+c.own+" "+c.proto), leaves(s, acl, c.own+" "+c.node+" "+c.proto)
		if enters != c.passes || exits != c.passes {
			t.Errorf("%+v: a packet enters: %t; one leaves: %t", c, enters, exits)
		}
	}
}

// instance returns an instance of an App with some tags, as pairs. It runs if it has an address.
func instance(name, network, address string, tags ...string) incus.Instance {
	raw := incus.Instance{Name: name, Config: map[string]string{app.KeyFormat: app.FormatTag, app.KeyApp: name}}
	for pair := range slices.Chunk(tags, 2) {
		raw.Config[pair[0]] = pair[1]
	}
	raw.ExpandedDevices = map[string]map[string]string{"eth0": {"type": "nic", "network": network}}
	if address != "" {
		addresses := []incus.InstanceStateAddress{{Family: "inet", Scope: "global", Address: address}}
		raw.State = &incus.InstanceState{Network: map[string]incus.InstanceStateNetwork{"eth0": {Addresses: addresses}}}
	} else {
		raw.Status = incus.StatusStopped
	}
	return raw
}

func TestWhoReachesAService(t *testing.T) {
	type (
		instances = []incus.Instance
		rules     = []incus.NetworkACLRule
	)
	const toPort, toOther, fromApp = "192.0.2.9 10.0.1.9 tcp 80", "192.0.2.9 10.0.1.8 tcp 80", "10.0.7.9 10.0.1.9 tcp 5432"
	db := func(network, address, ports string) incus.Instance {
		return instance("shop-db", network, address, app.KeyStack, "shop", app.KeyPorts, ports)
	}
	client := func(network, uses string) incus.Instance {
		return instance("wiki", network, "", app.KeyUses, "db="+uses)
	}
	var (
		private   = db("hl-1", "10.0.1.9", "")
		running   = instance("wiki", "incusbr0", "10.0.7.9", app.KeyUses, "db=shop-db")
		public    = db("hl-1", "10.0.1.9", "8080:80/tcp")
		stopped   = db("hl-1", "", "8080:80/tcp")
		leaving   = instance("shop-old", "hl-1", "10.0.1.9", app.KeyStack, "shop", app.KeyPorts, "8080:80/tcp")
		service   = instance("blog-web", "incusbr0", "", app.KeyStack, "blog", app.KeyUses, "db=shop-db", app.KeyPorts, "8080:80/tcp")
		visitor   = instance("visitor", "hl-1", "10.0.1.9", app.KeyPorts, "8080:80/tcp")
		published = rules{allow(incus.NetworkACLRule{Description: "published by shop-db", Destination: "10.0.1.9", Protocol: "tcp", DestinationPort: "80"})}
		admitted  = rules{allow(incus.NetworkACLRule{Description: "upstream: wiki uses shop-db", Source: "10.0.7.0/24", Destination: "10.0.1.9"})}
		formerly  = rules{allow(incus.NetworkACLRule{Description: peerRule, Source: "10.0.7.0/24"})}
		byHand    = rules{allow(incus.NetworkACLRule{Description: "mine", Source: "10.0.7.0/24", Destination: "10.0.1.8,10.0.1.9"})}
		elsewhere = rules{allow(incus.NetworkACLRule{Description: "upstream: wiki uses shop-db", Source: "10.0.7.200", Destination: "10.0.1.9"})}
		unaimed   = rules{{Description: "upstream: wiki uses shop-db", Source: "10.0.7.0/24"}}
		offline   = func(name string) incus.Instance { return incus.Instance{Name: name, Status: incus.StatusError} }
	)
	for _, c := range []struct {
		what      string
		instances instances
		present   rules
		packet    string
		passes    bool
	}{
		{"its own stack", instances{private}, nil, "10.0.1.8 10.0.1.9 tcp 80", true},
		{"a published port", instances{public}, nil, toPort, true},
		{"another port", instances{public}, nil, "192.0.2.9 10.0.1.9 tcp 22", false},
		{"that port of another service", instances{public}, nil, toOther, false},
		{"a port for the server only", instances{db("hl-1", "10.0.1.9", "127.0.0.1:8080:80/tcp")}, nil, toPort, false},
		{"a port that is no longer published", instances{private}, published, toPort, false},
		{"the port of a stopped service", instances{stopped}, published, toPort, true},
		{"a stopped service opens no other", instances{stopped}, byHand, toOther, false},
		{"a service that is about to move here", instances{db("hl-0", "10.0.0.9", "8080:80/tcp")}, nil, toPort, true},
		{"its former address", instances{public, db("hl-0", "10.0.0.9", "")}, nil, "192.0.2.9 10.0.0.9 tcp 80", false},
		{"a service that is being removed", instances{leaving}, nil, toPort, true},
		{"the port of a service elsewhere", instances{private, service}, nil, toPort, false},
		{"the port of an App on the bridge", instances{visitor}, nil, toPort, false},

		{"an App with the service as its upstream", instances{private, client("incusbr0", "shop-db")}, nil, fromApp, true},
		{"the address of that App", instances{private, running}, nil, fromApp, true},
		{"a neighbour of that App", instances{private, running}, nil, "10.0.7.8 10.0.1.9 tcp 5432", false},
		{"that App to another service", instances{private, client("incusbr0", "shop-db")}, nil, "10.0.7.9 10.0.1.8 tcp 5432", false},
		{"a neighbour of an App that is admitted already", instances{private, client("incusbr0", "shop-db")}, elsewhere, fromApp, false},
		{"an App with another upstream", instances{private, client("incusbr0", "pg")}, nil, fromApp, false},
		{"an App behind a router", instances{private, client("overlay", "shop-db")}, nil, fromApp, false},
		{"an App without IPv4", instances{private, client("ipv6only", "shop-db")}, nil, fromApp, false},
		{"an App without a network", instances{private, client("", "shop-db")}, nil, fromApp, false},
		{"an App on the bridge", instances{private, client("hl-1", "shop-db")}, nil, fromApp, false},
		{"an App that uses a stopped service", instances{stopped, client("incusbr0", "shop-db")}, nil, "10.0.7.9 10.0.1.8 tcp 5432", false},
		{"a service of another stack that starts after it", instances{private, service}, nil, fromApp, false},
		{"an App that has no instance yet", instances{private}, admitted, fromApp, true},
		{"an App whose upstream is gone", nil, admitted, fromApp, false},
		{"a former peer", instances{private}, formerly, fromApp, false},
		{"a rule that was added by hand", instances{private}, byHand, fromApp, false},

		{"the port of a service on an offline node", instances{offline("shop-db")}, published, toPort, true},
		{"a new App whose upstream is on an offline node", instances{offline("shop-db")}, unaimed, fromApp, false},
		{"another stack on an offline node keeps no rule", instances{offline("shop-dbx")}, published, toPort, false},
	} {
		acl := aclOf(t, bridge(1, "shop", "db", Access{}), nil, c.instances, c.present)
		if got := admits(acl.Ingress, c.packet); got != c.passes {
			t.Errorf("%s: the packet passes: %t, with %+v", c.what, got, acl.Ingress)
		}
	}

	fixed := bridge(1, "shop", "db", Access{})
	fixed.Slots = map[string]Slot{"shop-db": {App: "shop-db", Addresses: []netip.Addr{netip.MustParseAddr("10.0.1.9")}}}
	if acl := aclOf(t, fixed, nil, instances{stopped}, nil); !admits(acl.Ingress, toPort) || admits(acl.Ingress, toOther) {
		t.Errorf("a stopped service with a fixed address has %+v", acl.Ingress)
	}
}

func TestSandboxKeepsNoRosterAlive(t *testing.T) {
	if text := viewOf(bridge(1, "sandbox", "db", Access{Internal: true, Sealed: true})).desiredRoster.encode(); text != "" {
		t.Errorf("the roster is %s", text)
	}
}

func TestHubWithoutBridgesAdmitsNobody(t *testing.T) {
	if acl := (hub{networks: []string{"proxy"}, internal: true}).acl(nil); len(acl.Ingress)+len(acl.Egress) > 0 {
		t.Errorf("got %+v", acl)
	}
}

func TestWhichNetworksGetAHub(t *testing.T) {
	on := func(n int, stack string, networks ...string) bridgeState {
		return bridge(n, stack, "web", Access{}, networks...)
	}
	old := func(n int, stack string, networks ...string) bridgeState {
		return ofEarlierRelease(on(n, stack, networks...))
	}
	for _, c := range []struct {
		what    string
		bridges []bridgeState
		before  []string // shared
		want    string   // for each bridge
	}{
		{"one stack", []bridgeState{on(1, "shop", "edge"), on(2, "shop", "edge", "back")}, nil, "[] []"},
		{"two stacks", []bridgeState{on(1, "shop", "edge", "back"), on(2, "shop", "back"), on(3, "door", "edge")}, nil, "[edge] [] [edge]"},
		{"the last stack", []bridgeState{on(1, "door", "edge", "back")}, []string{"edge"}, "[edge]"},
		{"a stranger to earlier stacks", []bridgeState{old(1, "shop", "edge"), old(2, "door", "edge"), on(3, "blog", "back")}, nil, "[] [] []"},
		{
			"a peer of earlier stacks, and their peers",
			[]bridgeState{old(1, "a", "x"), old(2, "b", "x", "y"), old(3, "c", "y", "z"), old(4, "d", "z", "edge"), on(5, "blog", "edge")}, nil,
			"[x] [x y] [y z] [edge z] [edge]",
		},
	} {
		r := viewOf(c.bridges...).desiredRoster
		r.assignHubs(roster{"hl-1": {HubNetworks: c.before}})
		var got []string
		for _, s := range c.bridges {
			got = append(got, fmt.Sprint(r[s.Name].HubNetworks))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %s", c.what, got)
		}
	}
}

func TestBridgeOnAHubDoesNotListOtherStacks(t *testing.T) {
	own := bridge(1, "shop", "web", Access{}, "proxy")
	v := viewOf(own, bridge(2, "door", "caddy", Access{}, "proxy"))
	if known := v.neighboursOf(own, hubsOf(v)); len(known.peers) > 0 || known.hub.Name == "" {
		t.Errorf("got %+v", known)
	}
	if known := v.neighboursOf(ofEarlierRelease(own), hubsOf(v)); len(known.peers) != 1 || known.hub.Name != "" {
		t.Errorf("in an earlier release, got %+v", known)
	}
}
