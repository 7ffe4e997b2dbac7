package link

import (
	"net/netip"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// firstWord is how long a new address is held back without a beacon. After that, it counts as an instance that doesn't check itself.
const firstWord = 5 * time.Second

// Readiness knows which addresses should get no requests. It is not safe for concurrent use.
type Readiness map[netip.Addr]word

// word is the last that was heard about an address.
type word struct {
	ready bool
	until time.Time
}

// RecordArrival records that an address has appeared on the link's own node. Incus gives it out before the launcher starts.
func (r Readiness) RecordArrival(address netip.Addr, now time.Time) {
	if !now.Before(r[address].until) {
		r[address] = word{false, now.Add(firstWord)}
	}
}

// Record records what a replica or the link of its node has said, and reports whether that is news.
func (r Readiness) Record(address netip.Addr, ready bool, now time.Time) bool {
	was := r.Ready(address, now)
	r[address] = word{ready, now.Add(launcher.BeaconLife)}
	return ready != was
}

// Ready reports whether nothing speaks against an address.
func (r Readiness) Ready(address netip.Addr, now time.Time) bool {
	return r[address].ready || !now.Before(r[address].until)
}

// Prefer returns those of some addresses that are ready. If none is, it returns all, so that a broken check takes no site down.
func (r Readiness) Prefer(addresses []netip.Addr, now time.Time) []netip.Addr {
	ready := slices.DeleteFunc(slices.Clone(addresses), func(address netip.Addr) bool { return !r.Ready(address, now) })
	if len(ready) == 0 {
		return addresses
	}
	return ready
}
