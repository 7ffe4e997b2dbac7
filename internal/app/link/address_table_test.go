package link

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

var (
	first  = netip.MustParseAddr("10.0.0.2")
	second = netip.MustParseAddr("10.0.0.3")
	start  = time.Unix(1000, 0)
)

func TestRouteFollowsAnAddressOnlyAfterItHasLeftTheOwnNode(t *testing.T) {
	s := AddressTable{}
	for _, step := range []struct {
		node  string
		after time.Duration
		moved bool
	}{
		{"m2", 0, true}, {"m2", ScanInterval, false}, {OwnNode, 2 * ScanInterval, true}, {"m2", 3 * ScanInterval, false},
		{"m3", 2*ScanInterval + PresenceTTL, true},
	} {
		if got := s.Record(first, step.node, start.Add(step.after)); got != step.moved {
			t.Errorf("seen on %q after %s: moved is %t", step.node, step.after, got)
		}
	}
}

func TestNameLosesTheReplicasThatAreNotSeenUnlessNoneIs(t *testing.T) {
	s := AddressTable{}
	both := []netip.Addr{first, second}
	s.Record(first, "m2", start)
	s.Record(second, OwnNode, start.Add(ScanInterval))
	for after, want := range map[time.Duration][]netip.Addr{ScanInterval: both, PresenceTTL: {second}, 2 * PresenceTTL: both} {
		if got := s.Resolve(both, start.Add(after)); !slices.Equal(got, want) {
			t.Errorf("after %s: %v, want %v", after, got, want)
		}
	}
	if got := s.Local(start.Add(ScanInterval)); !slices.Equal(got, []netip.Addr{second}) {
		t.Errorf("it reports %v", got)
	}
}

func TestAddressesOfAFormerPeerAreForgotten(t *testing.T) {
	s := AddressTable{}
	s.Record(first, "m2", start)
	s.Record(second, "m3", start)
	dropped := s.Forget(Config{Peers: []Peer{{Node: "m3"}}, Addresses: []netip.Addr{first, second}})
	if !slices.Equal(dropped, []netip.Addr{first}) || !s.Present(second, start) {
		t.Errorf("it drops %v, and keeps %v", dropped, s)
	}
}
