package link

import (
	"net"
	"net/netip"
	"slices"
)

// Report tells the other links which addresses are on a node.
type Report struct {
	Present []netip.Addr
	Unready []netip.Addr // some of Present
}

// Bytes returns four bytes for each address, with 0.0.0.0 between the lists. A link of an earlier release, on a node that was offline
// during the upgrade, takes them all as present.
func (r Report) Bytes() (text []byte) {
	for _, address := range slices.Concat(r.Present, []netip.Addr{netip.IPv4Unspecified()}, r.Unready) {
		text = append(text, address.AsSlice()...)
	}
	return text
}

// ParseReport reports false for anything else than the result of Bytes.
func ParseReport(text []byte) (r Report, ok bool) {
	if len(text)%net.IPv4len != 0 {
		return r, false
	}

	list := &r.Present
	for four := range slices.Chunk(text, net.IPv4len) {
		if address := netip.AddrFrom4([4]byte(four)); address.IsUnspecified() {
			list = &r.Unready
		} else {
			*list = append(*list, address)
		}
	}
	return r, true
}
