package network

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file computes the sources of the rules that let an App reach a service of a stack which it names in upstreams.
//
// Such a rule admits the addresses of the App's instances. Only during the App's apply does it admit the App's whole bridge: a new instance gets its
// address from DHCP just before its program starts, and many programs exit if their first connection is rejected.

// clientSource returns the addresses of an App's instances as the source of a rule. If the address of an instance is unknown because it is stopped or
// offline, the result includes previous, the rule's source so far.
func clientSource(ctx context.Context, server Incus, all inventory.Project, name, previous string) (string, error) {
	all, err := all.WithStates(ctx, server, func(raw incus.Instance) bool { return raw.Config[app.KeyApp] == name })
	if err != nil {
		return "", err
	}

	var sources []string
	mayLackOne := slices.ContainsFunc(all.Instances, func(raw incus.Instance) bool {
		return raw.Unreachable() && strings.HasPrefix(raw.Name+"-", name+"-")
	})
	for _, raw := range all.OfApp(name) {
		addresses := slices.DeleteFunc(inventory.AddressesOf(raw), netip.Addr.Is6)
		mayLackOne = mayLackOne || len(addresses) == 0
		for _, address := range addresses {
			sources = append(sources, address.String())
		}
	}

	switch {
	case mayLackOne && strings.Contains(previous, "/"): // a subnet, which must not overlap with other sources
		return previous, nil
	case mayLackOne && previous != "":
		sources = append(sources, strings.Split(previous, ",")...)
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(sources))), ","), nil
}

// clientRules returns the rules for the upstreams that the instances of an App use on this bridge. previous has the App's rules so far.
func (f firewall) clientRules(ctx context.Context, name string, previous []incus.NetworkACLRule) (all []incus.NetworkACLRule, err error) {
	for _, raw := range f.instances.OfApp(name) {
		if app.StackOf(raw.Config) != "" { // within a stack, upstreams only determine the start order
			continue
		}
		rules, err := f.upstreamRules(ctx, name, inventory.ManagedNetwork(raw.ExpandedDevices), slices.Sorted(maps.Values(app.Uses(raw.Config))))
		if err != nil {
			return nil, err
		}
		for _, rule := range rules {
			if at := slices.IndexFunc(previous, describedAs(rule.Description)); at >= 0 {
				rule.Source = previous[at].Source
			}
			rule.Source, err = clientSource(ctx, f.server, f.instances, name, rule.Source)
			if err != nil {
				return nil, err
			}
			all = append(all, rule)
		}
	}
	return all, nil
}

func describedAs(description string) func(incus.NetworkACLRule) bool {
	return func(rule incus.NetworkACLRule) bool { return rule.Description == description }
}

// HasOutdatedAccess reports whether a stack admits other addresses for an App than those of its instances. It returns false if it can't tell.
func HasOutdatedAccess(ctx context.Context, server Incus, all inventory.Project, name string) bool {
	var upstreams []string
	for _, raw := range all.OfApp(name) {
		if app.StackOf(raw.Config) == "" {
			upstreams = slices.AppendSeq(upstreams, maps.Values(app.Uses(raw.Config)))
		}
	}

	return slices.ContainsFunc(all.OfApp(upstreams...), func(service incus.Instance) bool {
		bridge := app.NetworkOf(service.ExpandedDevices["eth0"])
		if app.StackOf(service.Config) == "" || bridge == "" {
			return false
		}
		acl, _, err := server.GetNetworkACL(ctx, bridge)
		if err != nil {
			return false
		}
		at := slices.IndexFunc(acl.Ingress, describedAs(fmt.Sprintf(upstreamRule, name, service.Config[app.KeyApp])))
		if at < 0 {
			return false
		}
		source, err := clientSource(ctx, server, all, name, acl.Ingress[at].Source)
		return err == nil && source != acl.Ingress[at].Source
	})
}
