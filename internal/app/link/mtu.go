package link

import "slices"

const (
	// Overhead counts the bytes that WireGuard adds to a packet, with IPv4 and UDP.
	Overhead = 60
	// lostProbes is how many probes in a row show that the wire drops them. A peer that has died is silent before that.
	lostProbes = 8
)

// mtus lists the packet sizes that a link tries. They fit Ethernet, VXLAN, another WireGuard, mobile networks and Tailscale.
var mtus = []int{1420, 1380, 1340, 1220, 1000}

// MTUDiscovery finds the MTU of a tunnel. It only ever lowers that, because each try of a larger one would stall the traffic.
type MTUDiscovery struct {
	MTU  int
	lost map[string]int // by node
}

// NewMTUDiscovery begins with the MTU for Ethernet.
func NewMTUDiscovery() *MTUDiscovery { return &MTUDiscovery{MTU: mtus[0], lost: map[string]int{}} }

// RecordWire records the MTU that the kernel has found on the way to a peer.
func (f *MTUDiscovery) RecordWire(mtu int) {
	f.MTU = min(f.MTU, max(mtu-Overhead, slices.Min(mtus)))
}

// RecordProbe records whether a packet of the full size has passed. Some wires drop it without a word. isHeard is set if small packets pass.
func (f *MTUDiscovery) RecordProbe(node string, isHeard, passed bool) {
	if passed || !isHeard {
		f.lost[node] = 0
		return
	}

	f.lost[node]++
	next := slices.IndexFunc(mtus, func(mtu int) bool { return mtu < f.MTU })
	if f.lost[node] >= lostProbes && next >= 0 {
		f.MTU = mtus[next]
		clear(f.lost)
	}
}
