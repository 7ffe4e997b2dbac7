package network

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The targets of a line "server=" of dnsmasq, besides an address.
const (
	noServer    = ""
	usualServer = "#"
)

// dnsmasq returns the aliases of the members. It passes the names of each peer on to its name server, and all other names to the hub.
func (s segment) dnsmasq(known neighbours) string {
	var lines []string
	outside := usualServer
	switch hub := gatewayOf(known.hub).Addr(); {
	case known.hub.Name != "": // while the hub restarts, dnsmasq repeats a question each second
		lines = []string{"no-resolv", "fast-dns-retry", fmt.Sprint("server=", hub), fmt.Sprint("server=/incus/", hub)}
	case s.Internal:
		lines = []string{"no-resolv"}
		outside = noServer
	}

	isTaken := map[string]bool{}
	passOn := func(name, server string) { // without the second line, a service "app" would get the questions for all of the domain .app
		lines = append(lines, fmt.Sprintf("server=/%[1]s/%[1]s.incus/%[2]s\nserver=/*.%[1]s/%[3]s", name, server, outside))
	}

	for _, name := range slices.Sorted(maps.Keys(s.Names)) {
		isTaken[name] = true
		if name != s.Names[name] {
			lines = append(lines, fmt.Sprintf("cname=%[1]s,%[1]s.incus,%[2]s.incus", name, s.Names[name]))
		}
	}
	linked := s.namesOfLink()
	for _, name := range linked {
		passOn(name, s.Link.Address.String())
	}
	for _, name := range slices.Sorted(maps.Keys(s.Slots)) {
		if isAlias := cmp.Or(s.Names[name], name) != name; !slices.Contains(linked, name) && !isAlias {
			lines = append(lines, fmt.Sprintf("host-record=%[1]s,%[1]s.incus,%[2]s", name, s.Slots[name].Addresses[0]))
		}
	}

	for _, peer := range known.peers {
		for _, name := range peer.namesFor(s) {
			if !isTaken[name] {
				passOn(name, gatewayOf(peer.Network).Addr().String())
			}
			isTaken[name] = true
		}
	}

	if known.hub.Name != "" { // the hub would send the name of a stopped service back
		for _, name := range slices.Sorted(maps.Keys(s.Names)) {
			if !slices.Contains(linked, name) {
				passOn(name, noServer)
			}
		}
	}
	return strings.Join(lines, "\n")
}

// namesOfLink returns the sorted names that dnsmasq passes on to the link. An alias of another service wins over a reserved name.
func (s segment) namesOfLink() []string {
	if s.Link == nil {
		return nil
	}
	isAlias := func(name string) bool { return cmp.Or(s.Names[name], name) != name }
	return set(slices.Collect(maps.Keys(s.LinkedNames())), slices.DeleteFunc(slices.Clone(s.Reserved), isAlias))
}
