package app

// KeyOwners is the tag of a network forward or load balancer that several Apps share. It maps each port, such as "tcp/80", to the "<project>/<App>"
// that owns the port, as JSON.
//
// A forward that belongs to a single App has the tags KeyApp and KeyProject instead. Earlier versions of the provider know only those two tags, so
// they leave a shared forward alone.
const KeyOwners = TagPrefix + "owners"
