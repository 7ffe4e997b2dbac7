// Package publish makes ports of a server route to an instance, with proxy devices that only promoted instances get, except by PassOn.
//
// Replicas that check themselves share the NAT devices. Incus removes those of an instance that stops, so another one gets the connections. The
// launcher of one that is not ready hands them over.
//
// A device with NAT keeps the address of the client, and two instances can have it at once: the newer one gets the new connections. NAT
// doesn't work on loopback addresses. There, a device without NAT relays the connections, and only one running instance can have it.
package publish
