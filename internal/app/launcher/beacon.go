package launcher

import (
	"encoding/binary"
	"hash/fnv"
	"net/netip"
	"time"
)

// Each replica regularly broadcasts a beacon on its bridge to announce whether it is ready for requests. The receivers are the other replicas on the
// node, and the node's link (the container that resolves replica names; see package link). A beacon is a raw Ethernet frame without an IP header, so
// it takes no port away from the service, and no router forwards it.

// Parameters of the beacon protocol.
const (
	// BeaconType is the EtherType of a beacon, which is reserved for local use.
	BeaconType = 0x88b5
	// BeaconInterval is the interval between two beacons.
	BeaconInterval = time.Second
	// BeaconLife is how long a received beacon stays valid.
	BeaconLife = 3 * BeaconInterval
)

// beaconMagic is the first four bytes of every beacon.
const beaconMagic = "hops"

// Beacon is a replica's announcement of its health.
type Beacon struct {
	Address netip.Addr
	Group   uint64 // identifies the sender's App; see GroupOf
	Ready   bool
	// TakesOver is set if the sender accepts connections that other replicas hand over while they are not ready.
	TakesOver bool
}

// GroupOf hashes Watch.Group, the name that all replicas of an App share, into the value for Beacon.Group.
func GroupOf(name string) uint64 {
	sum := fnv.New64a()
	_, _ = sum.Write([]byte(name)) // it can't fail
	return sum.Sum64()
}

// beaconFrame is the wire format of a Beacon. Existing instances keep their launcher when the provider is upgraded, so later releases may only add
// fields at the end.
type beaconFrame struct {
	Mark             [4]byte
	Address          [4]byte
	Group            uint64
	Ready, TakesOver bool
}

// Bytes encodes the beacon as the payload of a frame. b.Address must be an IPv4 address.
func (b Beacon) Bytes() []byte {
	frame := beaconFrame{[4]byte([]byte(beaconMagic)), b.Address.As4(), b.Group, b.Ready, b.TakesOver}
	payload, _ := binary.Append(nil, binary.BigEndian, frame) // can't fail for a fixed size
	return payload
}

// ParseBeacon decodes the payload of a frame. It returns false if the payload is not a beacon.
func ParseBeacon(payload []byte) (Beacon, bool) {
	var frame beaconFrame
	if _, err := binary.Decode(payload, binary.BigEndian, &frame); err != nil || string(frame.Mark[:]) != beaconMagic {
		return Beacon{}, false
	}
	return Beacon{netip.AddrFrom4(frame.Address), frame.Group, frame.Ready, frame.TakesOver}, true
}
