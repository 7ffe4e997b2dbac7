// Package boot tells Incus in which order to start and stop Apps when the server boots and shuts down. An App starts after its upstreams, which are
// the Apps that it depends on, and stops before them. The order is stored in the boot.* keys of the instances, as priorities and delays.
//
// Incus starts instances by priority, highest first. Before 6.0.6 and 6.21, an instance without a priority has priority 0. Since then, instances
// without a priority or delay start before all others. Giving negative priorities to the Apps that have upstreams results in the same order in all
// releases, even if an upstream has no settings.
package boot
