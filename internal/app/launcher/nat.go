package launcher

// NATCleaner is the name prefix of a copy of the launcher that runs on the server itself, next to each instance that publishes ports. It removes
// stale connection tracking entries (see package nat), and maintains the provider's firewall rules for these ports.
const NATCleaner = "homelabops-nat"
