package network

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file generates the DNS configuration of a bridge. Incus runs one dnsmasq per bridge and passes it the config key raw.dnsmasq. A line
// "server=/NAME/ADDRESS" forwards the queries for NAME and its subdomains to another name server.

// Special values for ADDRESS in a "server=" line.
const (
	noServer       = ""  // answer locally, and never forward
	defaultServers = "#" // forward to the default upstream servers
)

// dnsmasqConfig returns the value of raw.dnsmasq. It defines the names of the bridge's own services, forwards the names of each peer to that peer's
// name server, and forwards all other names to the hub if there is one.
func (s bridgeState) dnsmasqConfig(related neighbours) string {
	var lines []string
	subdomainServer := defaultServers
	switch hub := gatewayOf(related.hub).Addr(); {
	case related.hub.Name != "": // fast-dns-retry repeats a query every second, which covers a restart of the hub
		lines = []string{"no-resolv", "fast-dns-retry", fmt.Sprint("server=", hub), fmt.Sprint("server=/incus/", hub)}
	case s.Internal: // an internal bridge resolves no public names
		lines = []string{"no-resolv"}
		subdomainServer = noServer
	}

	isTaken := map[string]bool{}

	// forward sends the queries for a name to a server. The second line exempts subdomains: without it, a service named "app" would receive all
	// queries for the top-level domain .app.
	forward := func(name, server string) {
		lines = append(lines, fmt.Sprintf("server=/%[1]s/%[1]s.incus/%[2]s\nserver=/*.%[1]s/%[3]s", name, server, subdomainServer))
	}

	// s.Names maps each DNS name of a service to an instance name. A name that differs from its instance's name is an alias, and gets a CNAME record.
	for _, name := range slices.Sorted(maps.Keys(s.Names)) {
		isTaken[name] = true
		if name != s.Names[name] {
			lines = append(lines, fmt.Sprintf("cname=%[1]s,%[1]s.incus,%[2]s.incus", name, s.Names[name]))
		}
	}

	// The link resolves names that can have several addresses. Any other replica with a fixed address gets a static record.
	linked := s.namesForLink()
	for _, name := range linked {
		forward(name, s.Link.Address.String())
	}
	for _, name := range slices.Sorted(maps.Keys(s.Slots)) {
		if isAlias := cmp.Or(s.Names[name], name) != name; !slices.Contains(linked, name) && !isAlias {
			lines = append(lines, fmt.Sprintf("host-record=%[1]s,%[1]s.incus,%[2]s", name, s.Slots[name].Addresses[0]))
		}
	}

	// The bridge's own names take precedence over those of its peers, and an earlier peer takes precedence over a later one.
	for _, peer := range related.peers {
		for _, name := range peer.namesVisibleTo(s) {
			if !isTaken[name] {
				forward(name, gatewayOf(peer.Network).Addr().String())
			}
			isTaken[name] = true
		}
	}

	// Never forward the bridge's own names to the hub. For a stopped service, the hub would send the query straight back.
	if related.hub.Name != "" {
		for _, name := range slices.Sorted(maps.Keys(s.Names)) {
			if !slices.Contains(linked, name) {
				forward(name, noServer)
			}
		}
	}
	return strings.Join(lines, "\n")
}

// namesForLink returns the sorted names that dnsmasq forwards to the link: those that can have several addresses, and those that are reserved for
// future replicas. It leaves out a reserved name that another service uses as an alias.
func (s bridgeState) namesForLink() []string {
	if s.Link == nil {
		return nil
	}
	isAlias := func(name string) bool { return cmp.Or(s.Names[name], name) != name }
	return sortedUnion(slices.Collect(maps.Keys(s.LinkedNames())), slices.DeleteFunc(slices.Clone(s.ReservedNames), isAlias))
}
