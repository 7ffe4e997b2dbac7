// Package boot tells Incus in which order to start and stop Apps when the server boots and shuts down.
//
// Incus starts instances by priority, highest first. Before 6.0.6 and 6.21, an instance without a priority has priority 0. Since then,
// instances without a priority or delay start before all others. Negative priorities for the Apps that have upstreams give the same order in
// all releases, also if an upstream has no settings.
package boot
