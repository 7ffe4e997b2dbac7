package network

import (
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"testing"
)

func TestServicesKeepTheirBridgesUnlessOneMustMove(t *testing.T) {
	assign := func(text string, former map[string]Bridge) map[string]Bridge {
		var groups []Group
		for apps := range strings.FieldsSeq(text) {
			groups = append(groups, Group{Apps: strings.Split(apps, "")})
		}
		return Assign(groups, former)
	}
	for groups, want := range map[string]string{
		"c ab": "a1.0 b1.0 c1.1", "d ab c": "a1.0 b1.0 c1.1 d1.2", "ad": "a1.0 d1.0", "ab d": "a1.0 b1.0 d1.1",
		"abc": "a2.0 b2.0 c2.0", "a b c": "a2.0 b2.1 c2.2", "a bc": "a2.0 b2.1 c2.1",
	} {
		after, got := assign(groups, assign("ab c", nil)), ""
		for name := range strings.SplitSeq("abcd", "") {
			if b, has := after[name]; has {
				got += fmt.Sprintf(" %s%d.%d", name, b.Generation, b.Index)
			}
		}
		if again := assign(groups, after); got != " "+want || !maps.Equal(again, after) {
			t.Errorf("%s: got%s and then %v, want %s", groups, got, again, want)
		}
	}
}

func TestNamesOfBridgesNeverChange(t *testing.T) {
	n := Network{Project: "default", Owner: "paperless"}
	got := n.Name() + " " + n.ForBridge(Bridge{Generation: 1}).Name() + " " + n.ForBridge(Bridge{2, 1, netip.MustParsePrefix("172.30.5.1/24")}).Name()
	if want := "paperles-e029bb hl-paper-4d9c98 hl-paper-774d70"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestFreeSubnetAvoidsTheNetworksOfTheServer(t *testing.T) {
	n, used := Network{Owner: "shop"}, usedSubnets{{Prefix: netip.MustParsePrefix("172.16.0.9/32")}}
	for range 2 {
		subnet, err := n.freeSubnet(used)
		if err != nil || used.conflict(subnet) != nil || !strings.HasPrefix(subnet.String(), "172.31.") {
			t.Fatalf("got %s beside %v: %v", subnet, used, err)
		}
		used = append(used, usedSubnet{Prefix: subnet})
	}
}
