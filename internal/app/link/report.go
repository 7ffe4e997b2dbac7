package link

import (
	"net"
	"net/netip"
	"slices"
)

// Report is the message with which a link tells its peers which addresses are on its node.
type Report struct {
	Present []netip.Addr
	Unready []netip.Addr // the subset of Present that should receive no requests
}

// Bytes encodes the report as a sequence of 4-byte IPv4 addresses: Present, then 0.0.0.0 as a separator, then Unready.
//
// A link from an earlier release, on a node that was offline during the upgrade, can still read this format. It treats all addresses as present.
func (r Report) Bytes() (data []byte) {
	for _, address := range slices.Concat(r.Present, []netip.Addr{netip.IPv4Unspecified()}, r.Unready) {
		data = append(data, address.AsSlice()...)
	}
	return data
}

// ParseReport is the inverse of Report.Bytes. It returns false if the data is malformed.
func ParseReport(data []byte) (r Report, ok bool) {
	if len(data)%net.IPv4len != 0 {
		return r, false
	}

	list := &r.Present
	for chunk := range slices.Chunk(data, net.IPv4len) {
		if address := netip.AddrFrom4([4]byte(chunk)); address.IsUnspecified() {
			list = &r.Unready
		} else {
			*list = append(*list, address)
		}
	}
	return r, true
}
