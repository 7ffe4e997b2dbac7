package network

import (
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

// readUses reads only the networks that known lacks, and that show no address. Incus needs seconds for a list of many.
func (n Network) readUses(ctx context.Context, server Incus, known roster) (all uses, err error) {
	names, err := server.GetNetworkNames(ctx)
	if err != nil {
		return nil, err
	}
	known = known.where(func(e entry) bool { return e.Gateway.IsValid() && e.Stack != n.Owner })

	isKnown := map[string]bool{}
	for _, name := range names {
		if e, found := known[name]; found {
			isKnown[name] = true
			all = append(all, use{e.Gateway, "network " + name})
		}
	}

	except := slices.Collect(maps.Keys(isKnown))
	addresses, err := server.GetHostAddresses(ctx, Prefix, except...)
	if err != nil { // an interface may just have gone, or the client may not be allowed to see them
		addresses, _ = server.GetHostAddresses(ctx, Prefix, except...)
	}
	for _, a := range addresses {
		if !a.Managed && n.Uplink == "" {
			all = append(all, use{a.Subnet, "the server's address " + a.Subnet.String()})
		}
		if a.Managed && !n.mayOwn(a.Interface) {
			isKnown[a.Interface] = true
			all = append(all, use{a.Subnet, "network " + a.Interface})
		}
	}

	others, err := survey{server: server, names: names}.readWhere(ctx, func(name string) bool { return !isKnown[name] })
	for _, other := range others {
		by := "network " + other.Name
		if n.owns(other.Config) {
			by = "the stack's present bridge " + other.Name + ", which a rollback needs. Destroy the stack first, which keeps its volumes"
		}
		if n.Uplink == "" || other.Type != "ovn" {
			all = append(all, use{gatewayOf(other.Network), by})
		}
	}
	if err != nil || n.Uplink != "" {
		return all, err
	}

	info, err := server.GetServer(ctx)
	if err != nil {
		return nil, err
	}
	return all.withHidden(info.Environment.Addresses), nil
}

// withHidden adds those addresses of the API whose interfaces Incus doesn't list, as on IncusOS. The size of their subnets is unknown.
func (all uses) withHidden(listening []string) uses {
	for _, text := range listening {
		at, _ := netip.ParseAddrPort(text)
		address := at.Addr()
		if !address.Is4() || !address.IsGlobalUnicast() {
			continue
		}

		// The list may have the gateway of a bridge that another apply has just created or deleted.
		bytes := address.As4()
		mayBeGateway := bytes[2] != 0 && bytes[3] == 1
		if single := netip.PrefixFrom(address, address.BitLen()); !mayBeGateway && all.conflict(single) == nil {
			all = append(all, use{single, "the server's address " + address.String()})
		}
	}
	return all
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

// hasOwnNetworks reports whether Incus allows only OVN networks in a project.
func hasOwnNetworks(project incus.Project) bool {
	return project.Name != "default" && app.IsTrue(project.Config["features.networks"])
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
		if hasOwnNetworks(*project) {
			return nil, fmt.Errorf("%w: project %s has features.networks, so Incus allows no bridge in it. Use a project without that feature, "+
				"or set uplink for an OVN overlay", inventory.ErrRefused, n.Project)
		}
		if !b.Gateway.IsValid() {
			continue
		}
		known, _ := readRoster(ctx, server, n.Project) // it only saves requests
		used, err := n.readUses(ctx, server, known)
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

// choose returns the subnet of a new network, with the server's address in it.
func (n Network) choose(used uses, l Layout) (netip.Prefix, error) {
	subnet := n.Gateway
	if n.Uplink != "" {
		subnet = n.Subnet()
	}
	switch err := used.conflict(subnet); {
	case !subnet.IsValid():
	case err == nil:
		return subnet, nil
	case n.Uplink != "":
		return subnet, fmt.Errorf("%w. Choose another name for the stack", err)
	case l.exact(n.Bridge):
		return subnet, fmt.Errorf("%w: %w. %s", inventory.ErrRefused, err, subnetAdvice)
	}

	used = slices.Clone(used)
	for _, b := range l.Bridges() {
		used = append(used, use{Prefix: b.Gateway})
	}
	return n.free(used)
}

// withSubnets calls create with the subnets that are in use. If that fails to create a network because another apply has just taken its subnet,
// it calls it again. The name server of the later bridge can't start in that case.
func (s survey) withSubnets(ctx context.Context, create func(used uses) (failed incus.Network, err error)) error {
	used, err := s.readUses(ctx, s.server, s.stored)
	if err != nil {
		return fmt.Errorf("could not find a subnet: %w", err)
	}

	for {
		failed, failure := create(used)
		if failure == nil || failed.Name == "" || s.deleteIncomplete(ctx, s.server, failed.Name) != nil {
			return failure
		}
		if _, err := s.server.GetNetwork(ctx, failed.Name); !errors.Is(err, incus.ErrNotFound) { // only the answer may be lost
			return failure
		}

		incus.Forget(ctx)
		used, err = s.readUses(ctx, s.server, nil)
		if err != nil || used.conflict(gatewayOf(failed)) == nil {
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
