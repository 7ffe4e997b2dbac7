package launcher

import (
	"encoding/binary"
	"hash/fnv"
	"net/netip"
	"time"
)

// A replica tells its bridge whether it is ready, for the link and the other replicas on its node. A beacon is a broadcast without IP, so it
// takes no port from the service, and no router passes it on.
const (
	BeaconType  = 0x88b5 // the EtherType for local use
	BeaconPause = time.Second
	// BeaconLife is how long a beacon counts.
	BeaconLife = 3 * BeaconPause
)

// beaconMark begins each beacon. Instances keep their launchers, so later releases may only add to the end.
const beaconMark = "hops"

// Beacon is a replica's announcement of its health.
type Beacon struct {
	Address netip.Addr
	Group   uint64 // see GroupOf
	Ready   bool
	// TakesOver is set if other replicas may hand connections over to it.
	TakesOver bool
}

// GroupOf returns the short form of Watch.Group.
func GroupOf(name string) uint64 {
	sum := fnv.New64a()
	_, _ = sum.Write([]byte(name)) // it can't fail
	return sum.Sum64()
}

type beaconFrame struct {
	Mark             [4]byte
	Address          [4]byte
	Group            uint64
	Ready, TakesOver bool
}

// Bytes returns the payload of a beacon. Its address must be one of IPv4.
func (b Beacon) Bytes() []byte {
	frame := beaconFrame{[4]byte([]byte(beaconMark)), b.Address.As4(), b.Group, b.Ready, b.TakesOver}
	payload, _ := binary.Append(nil, binary.BigEndian, frame) // can't fail for a fixed size
	return payload
}

// ParseBeacon reports false for any other payload.
func ParseBeacon(payload []byte) (Beacon, bool) {
	var frame beaconFrame
	if _, err := binary.Decode(payload, binary.BigEndian, &frame); err != nil || string(frame.Mark[:]) != beaconMark {
		return Beacon{}, false
	}
	return Beacon{netip.AddrFrom4(frame.Address), frame.Group, frame.Ready, frame.TakesOver}, true
}
