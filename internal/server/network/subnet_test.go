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

func TestDHCPGivesGuestsNoFixedAddress(t *testing.T) {
	for _, c := range []struct{ gateway, fixed, want string }{
		{"172.16.7.1/24", "172.16.7.2 172.16.7.129", "172.16.7.193-172.16.7.254"},
		{"172.16.7.1/24", "172.16.7.200 172.16.7.254", "172.16.7.193-172.16.7.199,172.16.7.201-172.16.7.253"},
		{"172.16.7.254/24", "", "172.16.7.193-172.16.7.253"},
		{"10.8.0.1/16", "10.8.0.200", "10.8.255.193-10.8.255.254"},
		{"10.8.0.1/29", "10.8.0.5", "10.8.0.2-10.8.0.4,10.8.0.6-10.8.0.6"},
	} {
		var fixed []netip.Addr
		for text := range strings.FieldsSeq(c.fixed) {
			fixed = append(fixed, netip.MustParseAddr(text))
		}
		if got := guestRanges(netip.MustParsePrefix(c.gateway), fixed); got != c.want {
			t.Errorf("%s with %s: got %s, want %s", c.gateway, c.fixed, got, c.want)
		}
	}
}
