package network

import (
	"net/netip"
	"strings"
	"testing"
)

func TestSubnetAvoidsTheHiddenAddressesOfTheServer(t *testing.T) {
	known := usedSubnets{{netip.MustParsePrefix("172.16.7.254/24"), "network mine"}}
	for listening, want := range map[string]string{
		"192.168.1.10:8443 [fd00::1]:8443": "172.16.",
		"172.16.7.254:8443":                "172.16.",
		"172.16.9.1:8443":                  "172.16.", // the bridge of another apply
		"172.16.0.5:8443":                  "172.31.",
		"172.16.0.1:8443":                  "172.31.",
	} {
		got, err := Network{Owner: "shop"}.freeSubnet(known.withAPIAddresses(strings.Fields(listening)))
		if err != nil || !strings.HasPrefix(got.String(), want) {
			t.Errorf("%s: got %s (%v), want it in %s", listening, got, err, want)
		}
	}
}
