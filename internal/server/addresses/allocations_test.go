package addresses

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// The pool of this subnet is 10.0.0.8 to 10.0.0.59.
var small = Subnet{netip.MustParsePrefix("10.0.0.0/26")}

func at(last int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(last)}) }

// holders reads a text such as "8=web 9=db".
func holders(text string) map[netip.Addr]string {
	all := map[netip.Addr]string{}
	for entry := range strings.FieldsSeq(text) {
		last, holder, _ := strings.Cut(entry, "=")
		all[netip.MustParseAddr("10.0.0."+last)] = holder
	}
	return all
}

// hidden returns instances on the offline node m3.
func hidden(names string) map[string]string {
	all := map[string]string{}
	for name := range strings.FieldsSeq(names) {
		all[name] = "m3"
	}
	return all
}

func TestWhichAddressesBecomeFree(t *testing.T) {
	for _, c := range []struct{ what, ledger, seen, hidden, idle, unseen, want string }{
		{what: "an instance has it", ledger: "8=web", seen: "8=web", idle: "web", want: "8=web"},
		{what: "its instance is gone", ledger: "8=web 9=web", seen: "9=web", idle: "web", unseen: "web", want: "9=web"},
		{what: "its apply is about to create the instance", ledger: "8=web 9=db", idle: "db", unseen: "db web", want: "8=web"},
		{what: "an offline node may have it", ledger: "8=web", hidden: "link", idle: "web", unseen: "web", want: "8=web"},
		{what: "an instance has it without an entry", seen: "8=nas", want: "8=nas"},
		{what: "another instance has it", ledger: "8=web", seen: "8=nas", want: "8=nas"},
	} {
		l := Allocations{Subnet: small, Holders: holders(c.ledger)}
		seen := InUse{holders(c.seen), hidden(c.hidden)}
		if got := strings.Join(l.UnseenHolders(seen), " "); got != c.unseen {
			t.Errorf("%s: the unseen holders are %q, want %q", c.what, got, c.unseen)
		}
		if got := l.Reconcile(seen, strings.Fields(c.idle)).Holders; !maps.Equal(got, holders(c.want)) {
			t.Errorf("%s: the ledger has %v, want %s", c.what, got, c.want)
		}
	}
}

func TestWhoGetsWhichAddress(t *testing.T) {
	for _, c := range []struct {
		what, ledger, hidden string
		last, count          int
		want                 string
	}{
		{what: "the first", count: 2, want: "[10.0.0.8 10.0.0.9]"},
		{what: "in turn", last: 20, count: 1, want: "[10.0.0.21]"},
		{what: "past those that are taken, and around", ledger: "58=db 8=db", last: 57, count: 2, want: "[10.0.0.59 10.0.0.9]"},
		{what: "the whole pool", last: 59, count: 52, want: "10.0.0.58 10.0.0.59]"},
		{what: "more than is free", ledger: "8=db", count: 52, want: "51 free addresses of 52, and the new instances need 52. An update needs"},
		{what: "more, with a node offline", ledger: "8=db", hidden: "link", count: 52, want: "Bring m3 back"},
	} {
		l := Allocations{Subnet: small, Last: at(c.last), Holders: holders(c.ledger)}
		given, err := l.Allocate("web", c.count, InUse{NodeOfOffline: hidden(c.hidden)})
		if got := fmt.Sprint(given, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.what, got, c.want)
		}

		isEntered := !slices.ContainsFunc(given, func(address netip.Addr) bool { return l.Holders[address] != "web" })
		if err == nil && (!isEntered || l.Last != given[len(given)-1]) {
			t.Errorf("%s: the ledger is %+v after it has given %v", c.what, l, given)
		}
	}
}

func TestWhoMayChooseAnAddress(t *testing.T) {
	for _, c := range []struct {
		what, ledger, seen, hidden, idle string
		address                          int
		want                             string
	}{
		{what: "a free one", address: 8, want: "<nil>"},
		{what: "that of its old instance", ledger: "8=web", seen: "8=web", hidden: "web-1", address: 8, want: "<nil>"},
		{what: "that of a link", address: 7, want: "Choose an address in 10.0.0.8-10.0.0.59"},
		{what: "one of DHCP", address: 60, want: "not in the pool"},
		{what: "that of another App", ledger: "8=db", seen: "8=db", address: 8, want: "db has the address 10.0.0.8"},
		{what: "that of another apply", ledger: "8=db", address: 8, want: "db has the address 10.0.0.8"},
		{what: "that of an idle App", ledger: "8=db", seen: "8=db", idle: "db", address: 8, want: "db has the address 10.0.0.8"},
		{what: "its own on an offline node", ledger: "8=web", hidden: "web", idle: "web", address: 8, want: "Bring m3 back"},
		{what: "another one's on an offline node", ledger: "8=db", hidden: "db-0-g1", idle: "db", address: 8, want: "an instance of db"},
		{what: "that of a destroyed App", ledger: "8=db", hidden: "dbs link", idle: "db", address: 8, want: "<nil>"},
	} {
		l := Allocations{Subnet: small, Holders: holders(c.ledger)}
		err := l.Claim("web", at(c.address), InUse{holders(c.seen), hidden(c.hidden)}, strings.Fields(c.idle))
		if !strings.Contains(fmt.Sprint(err), c.want) || (err == nil && l.Holders[at(c.address)] != "web") {
			t.Errorf("%s: got %v and %v, want %s", c.what, err, l.Holders, c.want)
		}
	}
}

func TestWhichAddressesInstancesHave(t *testing.T) {
	with := func(name, key, network string, last int) incus.Instance {
		nic := map[string]string{key: network, "ipv4.address": at(last).String()}
		return incus.Instance{Name: name, Location: "m1", ExpandedDevices: map[string]map[string]string{"eth0": nic}}
	}
	ofApp := with("web-g0", "network", "site", 8)
	ofApp.Config = map[string]string{app.KeyApp: "web"}
	var suspended incus.Instance
	suspended.Config = map[string]string{
		app.KeyFormat: app.FormatTag, app.KeyApp: "db", app.KeySuspension: `{"devices": {"eth0": {"network": "site", "ipv4.address": "10.0.0.10"}}}`,
	}
	offline := incus.Instance{Name: "far", Status: incus.StatusError, Location: "m3"}

	seen := Allocations{Network: "site", Subnet: small}.Observe([]incus.Instance{
		ofApp, with("nas", "parent", "site", 9), suspended, with("link", "network", "site", 2), with("other", "network", "lan", 11), offline,
	})
	if !maps.Equal(seen.Holders, holders("8=web 9=nas 10=db")) || !maps.Equal(seen.NodeOfOffline, hidden("far")) {
		t.Errorf("the instances show %+v", seen)
	}
}
