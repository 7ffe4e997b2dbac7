package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
)

// Bridges reach each other through the server, so a stack's bridge has an ACL. It admits the bridge's own subnet, which includes the server,
// its peers, the published ports, and the Apps that have a service as their upstream.

// upstreamRule is the description of the rule that admits an App to a service's App.
const upstreamRule = "upstream: %s uses %s"

// The descriptions of the rules that follow from the members of a bridge.
const (
	peerRule = "shares a network"
	linkRule = "tunnel to other nodes"
)

func isOfMembers(rule incus.NetworkACLRule) bool {
	return rule.Description == peerRule || rule.Description == linkRule
}

// writing serializes this process's changes of ACLs, because Incus doesn't check their ETags atomically.
var writing sync.Mutex

func allow(rule incus.NetworkACLRule) incus.NetworkACLRule {
	rule.Action, rule.State = "allow", "enabled"
	return rule
}

func subnetOf(network incus.Network) string {
	return string(gatewayOf(network).Masked().AppendTo(nil))
}

// openTo returns the edit that admits the peers of a bridge. From an internal bridge, it opens the way to them, but not to the server.
func (s segment) openTo(peers []segment) func(*incus.NetworkACL) {
	return func(acl *incus.NetworkACL) {
		acl.Ingress, acl.Egress = slices.DeleteFunc(acl.Ingress, isOfMembers), slices.DeleteFunc(acl.Egress, isOfMembers)
		s.openTunnel(acl)
		if s.Sealed { // with br_netfilter, the firewall also sees the traffic within a bridge
			acl.Egress = append(acl.Egress, allow(incus.NetworkACLRule{Description: peerRule, Destination: rangesWithout(gatewayOf(s.Network), nil)}))
		}
		for _, peer := range peers {
			acl.Ingress = append(acl.Ingress, incus.NetworkACLRule{Description: peerRule, Source: subnetOf(peer.Network)})
			if s.Internal {
				acl.Egress = append(acl.Egress, allow(incus.NetworkACLRule{Description: peerRule, Destination: rangesWithout(gatewayOf(peer.Network), nil)}))
			}
		}
	}
}

// openTunnel lets the link talk to those of the other nodes, also from an internal bridge.
func (s segment) openTunnel(acl *incus.NetworkACL) {
	if s.Link == nil || len(s.Link.Nodes) == 0 {
		return
	}
	var nodes []netip.Addr
	for _, node := range s.Link.Nodes {
		nodes = append(nodes, node.Endpoint)
	}
	link, port := s.Link.Address.String(), fmt.Sprint(s.Link.Port)
	in := incus.NetworkACLRule{Description: linkRule, Source: listOf(nodes), Destination: link, Protocol: "udp", DestinationPort: port}
	acl.Ingress = append(acl.Ingress, in)
	if s.Internal {
		out := incus.NetworkACLRule{Description: linkRule, Source: link, Destination: in.Source, Protocol: "udp", DestinationPort: port}
		acl.Egress = append(acl.Egress, allow(out))
	}
}

// listOf returns addresses as a rule has them.
func listOf(addresses []netip.Addr) string {
	var all []string
	for _, address := range addresses {
		all = append(all, address.String())
	}
	slices.Sort(all)
	return strings.Join(all, ",")
}

// attached reports whether an instance has a device on the bridge.
func (s segment) attached(raw incus.Instance) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(raw.ExpandedDevices)), func(device map[string]string) bool { return device["network"] == s.Name })
}

// firewall computes the rules of one bridge.
type firewall struct {
	segment
	server Incus
	list   inventory.Project // with the states of the instances on the bridge
}

// addressesOf returns the fixed addresses of an App, or else those of its running instances, separated by commas. An App that is about to move
// to the bridge may get any address.
func (f firewall) addressesOf(name string) string {
	if fixed := f.AddressesOf(name); len(fixed) > 0 {
		return listOf(fixed)
	}
	if !slices.ContainsFunc(f.list.OfApp(name), f.attached) {
		return subnetOf(f.Network)
	}
	var all []netip.Addr
	for _, raw := range f.list.OfApp(name) {
		if f.attached(raw) {
			all = append(all, runningAddresses(raw)...)
		}
	}
	return listOf(all)
}

// hasHidden reports whether a service may have an instance on an offline node. That has no tags, from which its rules would follow.
func (f firewall) hasHidden() bool {
	return slices.ContainsFunc(slices.Concat(f.list.Instances, f.list.Abandoned), func(raw incus.Instance) bool {
		return raw.Unreachable() && slices.ContainsFunc(f.Apps, func(name string) bool { return strings.HasPrefix(raw.Name+"-", name+"-") })
	})
}

// guards reports whether an instance is behind the firewall, or its successor will be.
func (f firewall) guards(raw incus.Instance) bool {
	return app.OwnerOf(raw.Config) != "" && (f.attached(raw) || slices.Contains(f.Apps, raw.Config[app.KeyApp]))
}

func (f firewall) has(name string) bool { return slices.ContainsFunc(f.list.OfApp(name), f.guards) }

// admit returns the rules for the upstreams of an App on a network. It has none for an App that comes from no bridge of the server.
func (f firewall) admit(ctx context.Context, name, network string, upstreams []string) ([]incus.NetworkACLRule, error) {
	upstreams = slices.DeleteFunc(slices.Clone(upstreams), func(other string) bool { return !f.has(other) })
	if len(upstreams) == 0 || network == "" || network == f.Name {
		return nil, nil
	}
	from, err := f.server.GetNetwork(ctx, network)
	if err != nil || from.Type != "bridge" || subnetOf(*from) == "" {
		return nil, err
	}
	var all []incus.NetworkACLRule
	for _, other := range upstreams {
		all = append(all, incus.NetworkACLRule{Description: fmt.Sprintf(upstreamRule, name, other), Source: subnetOf(*from)})
	}
	return all, nil
}

// rules returns the rules that follow from the instances. Of the present ones, it keeps those for upstreams, because their Apps may not have
// an instance yet, those of stopped and hidden services, and those for peers and links.
func (f firewall) rules(ctx context.Context, present []incus.NetworkACLRule) ([]incus.NetworkACLRule, error) {
	all := []incus.NetworkACLRule{{Description: "the stack and the server", Source: subnetOf(f.Network)}}
	pending := slices.Clone(present)
	for _, raw := range f.list.Instances {
		name := raw.Config[app.KeyApp]
		if app.OwnerOf(raw.Config) == "" { // the upstreams of a service only give the order of start
			found, err := f.admit(ctx, name, inventory.ManagedNetwork(raw.ExpandedDevices), slices.Sorted(maps.Values(app.Uses(raw.Config))))
			if err != nil {
				return nil, err
			}
			pending = append(pending, found...)
		}
		if !f.guards(raw) {
			continue
		}
		description := "published by " + name
		for _, p := range app.PortsOf(raw.Config) {
			to := cmp.Or(f.addressesOf(name), destinationOf(present, description))
			if to != "" && !p.Address.IsLoopback() {
				all = append(all, incus.NetworkACLRule{Description: description, Destination: to, Protocol: p.Protocol, DestinationPort: p.TargetText()})
			}
		}
	}
	for _, rule := range pending {
		var client, service string
		if isOfMembers(rule) {
			all = append(all, rule)
		} else if _, err := fmt.Sscanf(rule.Description, upstreamRule, &client, &service); err == nil && f.has(service) {
			rule.Destination = cmp.Or(f.addressesOf(service), destinationOf(present, rule.Description))
			if rule.Destination != "" {
				all = append(all, rule)
			}
		}
	}
	if f.hasHidden() {
		all = append(all, slices.DeleteFunc(slices.Clone(present), func(rule incus.NetworkACLRule) bool { return rule.Action == "" })...)
	}
	for n := range all {
		all[n] = allow(all[n])
	}
	slices.SortFunc(all, func(a, b incus.NetworkACLRule) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return slices.Compact(all), nil
}

func destinationOf(rules []incus.NetworkACLRule, description string) string {
	for _, rule := range rules {
		if rule.Description == description {
			return rule.Destination
		}
	}
	return ""
}

// next returns the ACL as it should be, with its ETag; nil if it is so already. edit changes the present rules first.
func (f firewall) next(ctx context.Context, edit func(*incus.NetworkACL)) (*incus.NetworkACL, string, error) {
	acl, etag, err := f.server.GetNetworkACL(ctx, f.Name)
	if err != nil {
		return nil, "", fmt.Errorf("could not read ACL %s: %w", f.Name, err)
	}
	ingress, egress := slices.Clone(acl.Ingress), slices.Clone(acl.Egress)
	edit(acl)
	acl.Ingress, err = f.rules(ctx, acl.Ingress)
	if err != nil || (slices.Equal(ingress, acl.Ingress) && slices.Equal(egress, acl.Egress)) {
		return nil, "", err
	}
	return acl, etag, nil
}

// update writes the ACL that next returns.
func (f firewall) update(ctx context.Context, edit func(*incus.NetworkACL)) error {
	writing.Lock()
	defer writing.Unlock()
	incus.ForgetACL(ctx, f.Name) // Admit writes it without the lock of its stack
	for try := 1; ; try++ {
		acl, etag, err := f.next(ctx, edit)
		if acl == nil {
			return err
		}
		if err = nftables.UpdateACL(ctx, f.server, *acl, etag); err == nil {
			return nil
		}
		if try == 3 || !errors.Is(err, incus.ErrPrecondition) {
			return fmt.Errorf("could not change ACL %s: %w", f.Name, err)
		}
	}
}

// AdmitPorts writes the rules for the published ports of some services, whose new instances must exist.
func AdmitPorts(ctx context.Context, server Incus, project string, services []string) error {
	list, err := inventory.ReadProject(ctx, server, inventory.NoStates)
	if err != nil {
		return err
	}
	return Admit(ctx, server, list, project, "", "", nil, services)
}

// Admit lets an App on a network reach those of its upstreams that are behind a firewall. former are its earlier upstreams. Their rules are
// removed, unless an instance of the App still has them.
func Admit(ctx context.Context, server Incus, seen inventory.Project, project, name, network string, upstreams, former []string) error {
	owners := map[string]string{} // by bridge
	for _, other := range slices.Concat(upstreams, former) {
		for _, raw := range seen.OfApp(other) {
			if owner := app.OwnerOf(raw.Config); owner != "" {
				owners[raw.ExpandedDevices["eth0"]["network"]] = owner
			}
		}
	}
	if delete(owners, ""); len(owners) == 0 {
		return nil
	}
	incus.Forget(ctx) // the caller has no lock of these stacks
	list, err := inventory.ReadProject(ctx, server, inventory.NoStates)
	if err != nil {
		return err
	}
	list, err = list.WithStates(ctx, server, func(raw incus.Instance) bool { return owners[raw.ExpandedDevices["eth0"]["network"]] != "" })
	if err != nil {
		return err
	}
	for bridge, owner := range owners {
		have, err := server.GetNetwork(ctx, bridge)
		if err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not read network %s: %w", bridge, err)
		}
		if err != nil || have.Type != "bridge" || !(Network{Project: project, Owner: owner}).owns(have.Config) {
			continue
		}
		if err := app.CheckFormatTag("network "+bridge, have.Config); err != nil {
			return err
		}
		f := firewall{segmentOf(*have), server, list}
		added, err := f.admit(ctx, name, network, upstreams)
		if err != nil {
			return err
		}
		err = f.update(ctx, func(acl *incus.NetworkACL) {
			acl.Ingress = append(slices.DeleteFunc(acl.Ingress, func(rule incus.NetworkACLRule) bool {
				return strings.HasPrefix(rule.Description, fmt.Sprintf(upstreamRule, name, ""))
			}), added...)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
