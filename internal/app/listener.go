package app

// KeyOwners is a tag of network forwards and load balancers. It maps each port, such as "tcp/80", to "<project>/<App>", as JSON. A forward
// of one App has KeyApp and KeyProject instead. Earlier providers know only those, so they leave a shared forward alone.
const KeyOwners = TagPrefix + "owners"
