package link

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// Hosts has the name that the instance at each address had last. The links of a homelabops_network learn these, and tell each other. A name
// outlasts its instance, because many programs end if the name of a stopped database doesn't resolve. Hosts is not safe for concurrent use.
type Hosts map[string]netip.Addr

// Record records that an instance has a name and an address. Their earlier holders lose them.
func (h Hosts) Record(name string, address netip.Addr) {
	maps.DeleteFunc(h, func(_ string, had netip.Addr) bool { return had == address })
	h[strings.ToLower(name)] = address
}

// hostsInDatagram keeps a datagram within the smallest MTU of a tunnel.
const hostsInDatagram = 10

// Datagrams returns the names of some addresses, as lines such as "db 10.0.0.32".
func (h Hosts) Datagrams(addresses []netip.Addr) (all [][]byte) {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(h)) {
		if slices.Contains(addresses, h[name]) {
			lines = append(lines, fmt.Sprintln(name, h[name]))
		}
	}

	for some := range slices.Chunk(lines, hostsInDatagram) {
		all = append(all, []byte(strings.Join(some, "")))
	}
	return all
}

// RecordDatagram records the lines of a datagram whose addresses are among some.
func (h Hosts) RecordDatagram(datagram []byte, addresses []netip.Addr) {
	for line := range strings.Lines(string(datagram)) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		if address, err := netip.ParseAddr(text); err == nil && slices.Contains(addresses, address) {
			h.Record(name, address)
		}
	}
}
