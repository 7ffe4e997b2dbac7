package launcher

// NATCleaner begins the name of a copy of the launcher that runs on the server, beside an instance with ports. See package nat.
const NATCleaner = "homelabops-nat"
