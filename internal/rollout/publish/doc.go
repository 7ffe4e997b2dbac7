// Package publish implements the argument `ports`, which works like Docker's published ports: it routes ports of the host to an instance, using
// Incus proxy devices. Normally an instance gets these devices only once it is promoted, that is, chosen to serve after it has passed its health
// checks. The exception is Publisher.AddNATBeforeStart. A "binding" is a published port together with one host address on which a device listens.
//
// There are two kinds of proxy device:
//
//   - A NAT device preserves the client's address. Two instances can have one for the same port at the same time, and the newer device
//     gets the new connections, so a switch causes no interruption.
//   - A relay is a proxy device without NAT: a process on the host that listens on the port and forwards each connection. Relays are used
//     on loopback addresses, where NAT doesn't work. Only one running instance can have the relay for a port.
//
// Replicas that run their own health checks share a port: each of them has the NAT devices. Incus removes the NAT rules of an instance that stops,
// so another replica gets the connections. While a replica is not ready, its launcher (the provider's program inside a container) hands its
// connections over to another replica.
package publish
