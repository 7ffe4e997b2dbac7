package traffic

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
)

// connections counts an instance's established TCP connections on the given ports, as listed in /proc/1/net. It ignores connections to
// addresses that the instance no longer has: they are dead, although the kernel still lists them.
func connections(ctx context.Context, files sockets.Files, name string, ports []int, onlyRemote bool) (int, error) {
	tables, err := sockets.ReadTables(ctx, files, name, "fib_trie", "if_inet6")
	if err != nil {
		return 0, err
	}
	return established(tables, ports, onlyRemote), nil
}

// established counts the established connections (state 01) to the given ports. It skips connections to addresses that the instance no longer
// has. If the tables list none of the instance's IPv4 addresses, it counts all IPv4 connections; likewise for IPv6.
func established(tables []byte, ports []int, onlyRemote bool) int {
	own := map[netip.Addr]bool{}
	has4, has6 := false, false
	var last netip.Addr // in fib_trie, an address is on the line before its type
	lines := bufio.NewScanner(bytes.NewReader(tables))
	for lines.Scan() {
		switch fields := strings.Fields(lines.Text()); {
		case len(fields) == 2 && fields[0] == "|--":
			last, _ = netip.ParseAddr(fields[1])
		case len(fields) == 3 && fields[2] == "LOCAL":
			own[last], has4 = true, true
		case len(fields) == 6 && len(fields[0]) == 32:
			if raw, err := hex.DecodeString(fields[0]); err == nil {
				own[netip.AddrFrom16([16]byte(raw))], has6 = true, true
			}
		}
	}
	count := 0
	for _, s := range sockets.Parse(tables) {
		address := s.Local.Addr()
		if s.State != sockets.Established || !slices.Contains(ports, int(s.Local.Port())) || (onlyRemote && s.Remote.Addr() == address) {
			continue
		}
		if own[address] || address.Is4() && !has4 || address.Is6() && !has6 {
			count++
		}
	}
	return count
}
