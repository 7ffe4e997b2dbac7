package link

import (
	"net/netip"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// Replicas announce whether they are ready for requests by broadcasting beacons (see launcher.Beacon). This file tracks these announcements, so that
// a link can leave replicas that aren't ready out of its DNS responses.

// firstBeaconTimeout is how long a new address counts as not ready while no beacon has arrived. After that, the link assumes that the instance has no
// health check.
const firstBeaconTimeout = 5 * time.Second

// Readiness holds the latest readiness status of each address. It is not safe for concurrent use.
type Readiness map[netip.Addr]readinessEntry

// readinessEntry is the latest status of an address, and the time at which it expires.
type readinessEntry struct {
	ready   bool
	expires time.Time
}

// RecordArrival marks an address that has just appeared on the link's own node as not ready, unless it has a current status. This covers the time
// between Incus assigning the address and the launcher sending its first beacon.
func (r Readiness) RecordArrival(address netip.Addr, now time.Time) {
	if !now.Before(r[address].expires) {
		r[address] = readinessEntry{false, now.Add(firstBeaconTimeout)}
	}
}

// Record stores the status from a replica's beacon or from a peer's report. It reports whether the result of Ready has changed.
func (r Readiness) Record(address netip.Addr, ready bool, now time.Time) bool {
	wasReady := r.Ready(address, now)
	r[address] = readinessEntry{ready, now.Add(launcher.BeaconLife)}
	return ready != wasReady
}

// Ready reports whether an address should receive requests. An address without a status, or with an expired one, counts as ready.
func (r Readiness) Ready(address netip.Addr, now time.Time) bool {
	return r[address].ready || !now.Before(r[address].expires)
}

// Prefer returns the addresses that are ready. If none is ready, it returns all of them, so that a broken health check doesn't take a site down.
func (r Readiness) Prefer(addresses []netip.Addr, now time.Time) []netip.Addr {
	ready := slices.DeleteFunc(slices.Clone(addresses), func(address netip.Addr) bool { return !r.Ready(address, now) })
	if len(ready) == 0 {
		return addresses
	}
	return ready
}
