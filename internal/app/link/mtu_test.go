package link

import (
	"slices"
	"testing"
)

func TestATunnelFitsItsWire(t *testing.T) {
	for name, c := range map[string]struct {
		told, passes int // the MTU of the wire, as the kernel knows it and as it is
		isHeard      bool
		want         int
	}{
		"Ethernet":                       {1500, 1500, true, 1420},
		"jumbo frames":                   {9000, 9000, true, 1420},
		"Tailscale":                      {1280, 1280, true, 1220},
		"VXLAN":                          {1450, 1450, true, 1390},
		"a wire that drops without word": {1500, 1280, true, 1220},
		"a dead peer":                    {1500, 0, false, 1420},
		"a peer that answers no probe":   {1500, 0, true, 1000},
	} {
		f := NewMTUDiscovery()
		for range 100 {
			f.RecordPathMTU(c.told)
			f.RecordProbe("m2", c.isHeard, f.MTU+Overhead <= c.passes)
			f.RecordProbe("m3", true, true)
		}
		if f.MTU != c.want {
			t.Errorf("%s: the MTU is %d, want %d", name, f.MTU, c.want)
		}
	}
}

func TestALinkKeepsTheKeyOfANodeThatIsAway(t *testing.T) {
	former := Config{Peers: []Peer{{Node: "m2", Key: "old"}, {Node: "m3", Key: "three"}, {Node: "given up", Key: "four"}}}
	next := Config{Peers: []Peer{{Node: "m2", Key: "new"}, {Node: "m3", Away: true}, {Node: "never seen", Away: true}}}
	want := []Peer{{Node: "m2", Key: "new"}, {Node: "m3", Key: "three", Away: true}}
	if got := next.WithKeysFrom(former).Peers; !slices.Equal(got, want) {
		t.Errorf("the peers are %+v", got)
	}
}
