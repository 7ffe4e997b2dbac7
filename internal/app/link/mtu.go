package link

import "slices"

const (
	// Overhead is the number of bytes that WireGuard adds to a packet, including the IPv4 and UDP headers.
	Overhead = 60
	// maxLostProbes is the number of consecutive lost probes after which the MTU is lowered. It is high enough that a dead peer is noticed first, by
	// the loss of its small packets too, and so isn't mistaken for an MTU problem.
	maxLostProbes = 8
)

// mtus lists the tunnel MTUs that a link tries, in order. They fit a path over Ethernet, VXLAN, another WireGuard tunnel, a mobile network and Tailscale.
var mtus = []int{1420, 1380, 1340, 1220, 1000}

// MTUDiscovery finds the largest packet size that passes through the tunnel to all peers. It only ever lowers the MTU, because each attempt with a
// larger one would stall traffic.
type MTUDiscovery struct {
	MTU        int
	lostProbes map[string]int // number of consecutive lost probes, by node
}

// NewMTUDiscovery returns an MTUDiscovery that starts with the MTU for Ethernet.
func NewMTUDiscovery() *MTUDiscovery {
	return &MTUDiscovery{MTU: mtus[0], lostProbes: map[string]int{}}
}

// RecordPathMTU lowers the MTU to fit the path MTU that the kernel has discovered for a peer, but not below the smallest of mtus.
func (f *MTUDiscovery) RecordPathMTU(mtu int) {
	f.MTU = min(f.MTU, max(mtu-Overhead, slices.Min(mtus)))
}

// RecordProbe records whether a full-size probe packet has reached the peer on node. Probes are needed because some networks drop large packets
// without an ICMP error. A lost probe counts only if isHeard is set, which means that small packets do get through.
func (f *MTUDiscovery) RecordProbe(node string, isHeard, passed bool) {
	if passed || !isHeard {
		f.lostProbes[node] = 0
		return
	}

	f.lostProbes[node]++
	next := slices.IndexFunc(mtus, func(mtu int) bool { return mtu < f.MTU })
	if f.lostProbes[node] >= maxLostProbes && next >= 0 {
		f.MTU = mtus[next]
		clear(f.lostProbes)
	}
}
