package link

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func TestANameAndAnAddressHaveTheirLastHolder(t *testing.T) {
	a, b := netip.MustParseAddr("10.0.0.32"), netip.MustParseAddr("10.0.0.33")
	h := Hosts{}
	h.Record("db", a)
	h.Record("web", b)
	h.Record("DB", b)
	h.RecordDatagram([]byte("cache 10.0.0.32\nstranger 10.0.0.2\nnonsense\n"), []netip.Addr{a, b})

	if want := (Hosts{"db": b, "cache": a}); !maps.Equal(h, want) {
		t.Errorf("got %v, want %v", h, want)
	}
}

func TestTheLongestNamesFitTheSmallestTunnel(t *testing.T) {
	sent, got := Hosts{}, Hosts{}
	var addresses []netip.Addr
	for n := range byte(25) {
		addresses = append(addresses, netip.AddrFrom4([4]byte{192, 168, 100, 100 + n}))
		sent.Record(fmt.Sprint(strings.Repeat("a", 60), 100+n), addresses[n])
	}

	const headers = 28
	for _, datagram := range sent.Datagrams(addresses[1:]) {
		if len(datagram)+headers > slices.Min(mtus) {
			t.Errorf("a datagram has %d bytes", len(datagram))
		}
		got.RecordDatagram(datagram, addresses)
	}
	if len(got) != len(addresses)-1 {
		t.Errorf("got %d names, want %d", len(got), len(addresses)-1)
	}
}
