package link

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// Hosts maps instance names to their last known addresses. The links of a homelabops_network learn these names and send them to each other.
//
// A name stays in the map after its instance has stopped, because many programs exit if the name of their database doesn't resolve. Hosts is not safe
// for concurrent use.
type Hosts map[string]netip.Addr

// Record assigns an address to a name. It removes any other name that had the same address.
func (h Hosts) Record(name string, address netip.Addr) {
	maps.DeleteFunc(h, func(_ string, recorded netip.Addr) bool { return recorded == address })
	h[strings.ToLower(name)] = address
}

// hostsPerDatagram is small enough that a datagram fits into the smallest MTU of a tunnel.
const hostsPerDatagram = 10

// Datagrams encodes the entries for the given addresses, to be sent to other links. Each entry is a line such as "db 10.0.0.32".
func (h Hosts) Datagrams(addresses []netip.Addr) (all [][]byte) {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(h)) {
		if slices.Contains(addresses, h[name]) {
			lines = append(lines, fmt.Sprintln(name, h[name]))
		}
	}

	for chunk := range slices.Chunk(lines, hostsPerDatagram) {
		all = append(all, []byte(strings.Join(chunk, "")))
	}
	return all
}

// RecordDatagram records the entries of a datagram from another link. It ignores entries whose address is not in addresses.
func (h Hosts) RecordDatagram(datagram []byte, addresses []netip.Addr) {
	for line := range strings.Lines(string(datagram)) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		if address, err := netip.ParseAddr(text); err == nil && slices.Contains(addresses, address) {
			h.Record(name, address)
		}
	}
}
