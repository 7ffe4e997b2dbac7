package network

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// use is a subnet or an address that the server has.
type use struct {
	netip.Prefix
	by string
}

type uses []use

func (n Network) readUses(ctx context.Context, server Incus) (all uses, err error) {
	networks, err := server.GetNetworks(ctx)
	if err != nil {
		return nil, err
	}
	for _, other := range networks {
		if by := "network " + other.Name; n.Uplink == "" || other.Type != "ovn" {
			if n.owns(other.Config) {
				by = "the stack's present bridge " + other.Name + ", which a rollback needs. Destroy the stack first, which keeps its volumes"
			}
			all = append(all, use{gatewayOf(other), by})
		}
	}
	addresses, _ := server.GetHostAddresses(ctx, Prefix) // a client may not be allowed to see them, and an interface may just have gone
	for _, a := range addresses {
		if !a.Managed && n.Uplink == "" {
			all = append(all, use{a.Subnet, "the server's address " + a.Subnet.String()})
		}
	}
	return all, nil
}

// readTaken is readUses without names. Listing all networks is slow on a server with many, so it asks only for those that known lacks.
func (n Network) readTaken(ctx context.Context, server Incus, known roster) (all uses, err error) {
	known = known.where(func(e entry) bool { return e.Gateway.IsValid() })
	addresses, err := server.GetHostAddresses(ctx, Prefix, slices.Collect(maps.Keys(known))...)
	if err != nil || !slices.ContainsFunc(addresses, func(a incus.HostAddress) bool { return !a.Managed }) { // as for a restricted client
		return n.readUses(ctx, server)
	}

	for _, a := range addresses {
		all = append(all, use{Prefix: a.Subnet})
	}
	for _, e := range known {
		all = append(all, use{Prefix: e.Gateway})
	}
	return all, nil
}

func (all uses) conflict(subnet netip.Prefix) error {
	if at := slices.IndexFunc(all, func(u use) bool { return u.Overlaps(subnet) }); at >= 0 {
		return fmt.Errorf("the subnet %s overlaps %s", subnet.Masked(), all[at].by)
	}
	return nil
}

// free returns a subnet of app.BridgeRange, or else of another range that is usually free.
func (n Network) free(used uses) (netip.Prefix, error) {
	for _, block := range []string{app.BridgeRange.String(), "172.31.0.0/16", "192.168.0.0/16"} {
		within := netip.MustParsePrefix(block)
		if slices.ContainsFunc(used, func(u use) bool { return u.IsSingleIP() && u.Overlaps(within) }) { // the size of that network is unknown
			continue
		}
		for try := range 256 {
			address := within.Addr().As4()
			address[2], address[3] = n.hash()[4]+byte(try), 1
			if subnet := netip.PrefixFrom(netip.AddrFrom4(address), 24); used.conflict(subnet) == nil {
				return subnet, nil
			}
		}
	}
	return netip.Prefix{}, errors.New("found no free subnet. Set the argument subnet")
}

func (l Layout) exact(b Bridge) bool {
	return slices.ContainsFunc(l, func(m Member) bool { return m.Bridge == b && m.Exact })
}

const subnetAdvice = "The argument subnet chooses another one"

// Check returns inventory.ErrRefused if the project allows no new bridge. It returns a text for each subnet that is taken: the same apply may
// free it first.
func (n Network) Check(ctx context.Context, server Incus, l Layout) (conflicts []string, err error) {
	for _, b := range l.Bridges() {
		switch have, err := server.GetNetwork(ctx, n.On(b).Name()); {
		case err == nil && l.exact(b) && gatewayOf(*have).IsValid() && gatewayOf(*have) != b.Gateway:
			return nil, fmt.Errorf("%w: bridge %s has got %s, because %s was in use. To get that subnet, destroy the stack, which keeps its volumes, "+
				"and apply again. %s", inventory.ErrRefused, have.Name, gatewayOf(*have).Masked(), b.Gateway.Masked(), subnetAdvice)
		case n.Uplink != "" || !errors.Is(err, incus.ErrNotFound):
			continue
		}
		project, err := server.GetProject(ctx, n.Project)
		if err != nil {
			return nil, err
		}
		if n.Project != "default" && app.IsTrue(project.Config["features.networks"]) {
			return nil, fmt.Errorf("%w: project %s has features.networks, so Incus allows no bridge in it. Use a project without that feature, "+
				"or set uplink for an OVN overlay", inventory.ErrRefused, n.Project)
		}
		if !b.Gateway.IsValid() {
			continue
		}
		used, err := n.readUses(ctx, server)
		if err != nil {
			return nil, err
		}
		if err := used.conflict(b.Gateway); err != nil && l.exact(b) {
			conflicts = append(conflicts, fmt.Sprintf("%s. Unless it is free by then, the apply fails. %s.", err, subnetAdvice))
		} else if err != nil {
			conflicts = append(conflicts, fmt.Sprintf("%s. No service has a fixed address in it, so this apply takes a free subnet.", err))
		}
	}
	return conflicts, nil
}

// withSubnet calls create with the value of ipv4.address.
func (n Network) withSubnet(ctx context.Context, server Incus, l Layout, create func(address string) error) error {
	subnet := n.Gateway
	if n.Uplink != "" {
		subnet = n.Subnet()
	}
	if !subnet.IsValid() {
		return n.inFreeSubnet(ctx, server, l, create)
	}

	used, err := n.readUses(ctx, server)
	if err != nil {
		return err
	}
	switch err := used.conflict(subnet); {
	case err == nil:
		return create(subnet.String())
	case n.Uplink != "":
		return fmt.Errorf("%w. Choose another name for the stack", err)
	case l.exact(n.Bridge):
		return fmt.Errorf("%w: %w. %s", inventory.ErrRefused, err, subnetAdvice)
	}
	return n.inFreeSubnet(ctx, server, l, create)
}

// inFreeSubnet tries again if another apply has taken the subnet meanwhile. The name server of the later bridge then can't start.
func (n Network) inFreeSubnet(ctx context.Context, server Incus, l Layout, create func(address string) error) error {
	known, _ := readRoster(ctx, server, n.Project) // it only saves requests
	var tried netip.Prefix
	var failure error
	for ; ; known = nil {
		used, err := n.readTaken(ctx, server, known)
		if err != nil || (failure != nil && used.conflict(tried) == nil) {
			return cmp.Or(failure, err)
		}
		for _, b := range l.Bridges() {
			used = append(used, use{Prefix: b.Gateway})
		}

		tried, err = n.free(used)
		if err != nil {
			return err
		}
		failure = create(tried.String())
		if failure == nil || n.deleteIncomplete(ctx, server, n.Name()) != nil {
			return failure
		}
	}
}

// rangesWithout returns the DHCP ranges of a subnet. Otherwise a service could get the fixed address of one that starts later.
func rangesWithout(gateway netip.Prefix, fixed []netip.Addr) string {
	if !gateway.Addr().Is4() {
		return ""
	}
	broadcast := gateway.Addr().As4()
	binary.BigEndian.PutUint32(broadcast[:], binary.BigEndian.Uint32(broadcast[:])|^uint32(0)>>gateway.Bits())
	var ranges []string
	first := gateway.Masked().Addr().Next()
	for _, taken := range slices.SortedFunc(slices.Values(append([]netip.Addr{gateway.Addr(), netip.AddrFrom4(broadcast)}, fixed...)), netip.Addr.Compare) {
		if !gateway.Contains(taken) {
			continue
		}
		if first.Less(taken) {
			ranges = append(ranges, first.String()+"-"+taken.Prev().String())
		}
		first = taken.Next()
	}
	return strings.Join(ranges, ",")
}
