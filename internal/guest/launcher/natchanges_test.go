//go:build linux

package main

import (
	"net/netip"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/nat"
)

func TestWhichChangesWakeANATCleaner(t *testing.T) {
	own, other := netip.MustParseAddr("172.16.5.2"), netip.MustParseAddr("172.16.9.2")
	for _, c := range []struct {
		what                   string
		kind                   uint16
		text                   string
		withoutPorts, withPort wakeCause
	}{
		{"a rule of an ACL", unix.NFT_MSG_NEWRULE, "acl.hl-shop" + string(own.AsSlice()), nothingRelevant, nothingRelevant},
		{"a rule of a bridge", unix.NFT_MSG_NEWRULE, "fwd.hl-shop", nothingRelevant, nothingRelevant},
		{"a new bridge", unix.NFT_MSG_NEWCHAIN, "fwd.hl-shop", chainsChanged, chainsChanged},
		{"a flushed bridge", unix.NFT_MSG_DELCHAIN, "fwd.hl-shop", chainsChanged, chainsChanged},
		{"a closed port", unix.NFT_MSG_DELCHAIN, "prert.blog-web.port", chainsChanged, portsMayHaveChanged},
		{"a port of another container", unix.NFT_MSG_NEWRULE, "prert.blog-web.port" + string(other.AsSlice()), nothingRelevant, portsMayHaveChanged},
		{"a port of its own", unix.NFT_MSG_NEWRULE, "prert.shop-web.port" + string(own.AsSlice()), portsMayHaveChanged, portsMayHaveChanged},
	} {
		message := syscall.NetlinkMessage{Header: syscall.NlMsghdr{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | c.kind}, Data: []byte(c.text)}
		cleaner := natCleaner{containerPidfd: -1, view: nat.View{InstanceAddrs: []netip.Addr{own}}}
		withoutPorts := cleaner.causeOf(message)
		cleaner.view = cleaner.view.WithRules([]nat.Rule{{Target: own}})
		if withPort := cleaner.causeOf(message); withoutPorts != c.withoutPorts || withPort != c.withPort {
			t.Errorf("%s: got %d without ports and %d with one, want %d and %d", c.what, withoutPorts, withPort, c.withoutPorts, c.withPort)
		}
	}
}
