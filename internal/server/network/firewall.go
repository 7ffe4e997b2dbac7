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

// This file computes and writes the firewall of a stack's bridge. The server routes between all its bridges, so each bridge needs an Incus ACL to
// isolate it. The ACL admits the bridge's own subnet (which includes the server), its peers, traffic to published ports, and Apps that name one of
// the bridge's services as an upstream. A rule's description records why the rule exists, and is used to find the rule again.

// upstreamRule is the format of the description of a rule that lets a client App (first name) reach its upstream service (second name).
const upstreamRule = "upstream: %s uses %s"

// The descriptions of the rules that are derived from the layout, as opposed to the instances.
const (
	peerRule   = "shares a network"
	tunnelRule = "tunnel to other nodes"
)

func isPeerOrTunnelRule(rule incus.NetworkACLRule) bool {
	return rule.Description == peerRule || rule.Description == tunnelRule
}

// aclMutex serializes the ACL updates of this process, because Incus doesn't check their ETags atomically.
var aclMutex sync.Mutex

func allow(rule incus.NetworkACLRule) incus.NetworkACLRule {
	rule.Action, rule.State = "allow", "enabled"
	return rule
}

func subnetOf(network incus.Network) string {
	return string(gatewayOf(network).Masked().AppendTo(nil))
}

// allowPeers returns a function that replaces the peer and tunnel rules in the bridge's ACL. An internal bridge rejects outgoing traffic by default,
// so it also gets egress rules. These cover the peers' instances, but not the server's address on their bridges. The new ingress rules
// have no action yet; ingressRules sets it.
func (s bridgeState) allowPeers(peers []bridgeState) func(*incus.NetworkACL) {
	return func(acl *incus.NetworkACL) {
		acl.Ingress, acl.Egress = slices.DeleteFunc(acl.Ingress, isPeerOrTunnelRule), slices.DeleteFunc(acl.Egress, isPeerOrTunnelRule)
		s.allowTunnel(acl)
		if s.Sealed { // let the bridge's own instances reach each other: with br_netfilter, the firewall also sees the traffic within a bridge
			ownInstances := instanceRanges(gatewayOf(s.Network))
			acl.Egress = append(acl.Egress, allow(incus.NetworkACLRule{Description: peerRule, Destination: ownInstances}))
		}
		for _, peer := range peers {
			acl.Ingress = append(acl.Ingress, incus.NetworkACLRule{Description: peerRule, Source: subnetOf(peer.Network)})
			if s.Internal {
				peerInstances := instanceRanges(gatewayOf(peer.Network))
				acl.Egress = append(acl.Egress, allow(incus.NetworkACLRule{Description: peerRule, Destination: peerInstances}))
			}
		}
	}
}

// allowTunnel adds the rules that let the bridge's link exchange packets with the links on other nodes, even if the bridge is internal.
func (s bridgeState) allowTunnel(acl *incus.NetworkACL) {
	if s.Link == nil || len(s.Link.Nodes) == 0 {
		return
	}
	var nodes []netip.Addr
	for _, node := range s.Link.Nodes {
		nodes = append(nodes, node.Endpoint)
	}

	link, port := s.Link.Address.String(), fmt.Sprint(s.Link.Port)
	in := incus.NetworkACLRule{Description: tunnelRule, Source: joinAddresses(nodes), Destination: link, Protocol: "udp", DestinationPort: port}
	acl.Ingress = append(acl.Ingress, in)
	if s.Internal {
		out := incus.NetworkACLRule{Description: tunnelRule, Source: link, Destination: in.Source, Protocol: "udp", DestinationPort: port}
		acl.Egress = append(acl.Egress, allow(out))
	}
}

// joinAddresses formats addresses for an ACL rule: sorted, and separated by commas.
func joinAddresses(addresses []netip.Addr) string {
	var all []string
	for _, address := range addresses {
		all = append(all, address.String())
	}
	slices.Sort(all)
	return strings.Join(all, ",")
}

// isAttached reports whether an instance has a device on the bridge.
func (s bridgeState) isAttached(raw incus.Instance) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(raw.ExpandedDevices)), func(device map[string]string) bool {
		return app.NetworkOf(device) == s.Name
	})
}

// firewall computes the rules of one bridge.
type firewall struct {
	bridgeState
	server    Incus
	instances inventory.Project // all instances; those on the bridge include their runtime state
}

// appDestination returns the destination for a rule that admits traffic to an App: its fixed addresses, or else the addresses of its running
// instances. If the App has no instance on the bridge yet, it may get any address, so the result is the whole subnet.
func (f firewall) appDestination(name string) string {
	if fixed := f.AddressesOf(name); len(fixed) > 0 {
		return joinAddresses(fixed)
	}
	if !slices.ContainsFunc(f.instances.OfApp(name), f.isAttached) {
		return subnetOf(f.Network)
	}

	var all []netip.Addr
	for _, raw := range f.instances.OfApp(name) {
		if f.isAttached(raw) {
			all = append(all, runningAddresses(raw)...)
		}
	}
	return joinAddresses(all)
}

// mayHaveOfflineInstance reports whether one of the bridge's services may have an instance on an offline node. Incus doesn't show the tags of such an
// instance, so its rules can't be computed, and only its name shows which App it belongs to.
func (f firewall) mayHaveOfflineInstance() bool {
	return slices.ContainsFunc(slices.Concat(f.instances.Instances, f.instances.Abandoned), func(raw incus.Instance) bool {
		return raw.Unreachable() && slices.ContainsFunc(f.Apps, func(name string) bool { return strings.HasPrefix(raw.Name+"-", name+"-") })
	})
}

// protectsInstance reports whether a stack's instance is behind this firewall, or its replacement will be.
func (f firewall) protectsInstance(raw incus.Instance) bool {
	return app.StackOf(raw.Config) != "" && (f.isAttached(raw) || slices.Contains(f.Apps, raw.Config[app.KeyApp]))
}

// protectsApp reports whether protectsInstance is true for any instance of the App.
func (f firewall) protectsApp(name string) bool {
	return slices.ContainsFunc(f.instances.OfApp(name), f.protectsInstance)
}

// upstreamRules returns the rules that let the whole network of the App name reach its upstreams on this bridge; see clients.go. The rules have no
// destination yet; ingressRules sets it. There are no rules unless the App's network is another bridge of the server.
func (f firewall) upstreamRules(ctx context.Context, name, network string, upstreams []string) ([]incus.NetworkACLRule, error) {
	upstreams = slices.DeleteFunc(slices.Clone(upstreams), func(other string) bool { return !f.protectsApp(other) })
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

// ingressRules computes the ingress rules from the project's instances. It also keeps some of the present rules:
//   - rules for upstreams, because the client App may not have an instance yet
//   - rules for services that are stopped or on an offline node, whose addresses are unknown
//   - rules for peers and tunnels, which allowPeers maintains
func (f firewall) ingressRules(ctx context.Context, present []incus.NetworkACLRule) ([]incus.NetworkACLRule, error) {
	all := []incus.NetworkACLRule{{Description: "the stack and the server", Source: subnetOf(f.Network)}}
	candidates := slices.Clone(present) // the rules from which the second loop picks those to keep

	// Collect the upstream rules of client Apps, and add the rules for published ports.
	for _, raw := range f.instances.Instances {
		name := raw.Config[app.KeyApp]
		// An App's own apply maintains its rules. They are only missing here if the bridge or the service is newer than the App.
		for _, used := range app.Uses(raw.Config) {
			description := fmt.Sprintf(upstreamRule, name, used)
			if app.StackOf(raw.Config) != "" || !f.protectsApp(used) || slices.ContainsFunc(candidates, describedAs(description)) {
				continue
			}
			found, err := f.clientRules(ctx, name, nil)
			if err != nil {
				return nil, err
			}
			if at := slices.IndexFunc(found, describedAs(description)); at >= 0 {
				candidates = append(candidates, found[at])
			}
		}
		if !f.protectsInstance(raw) {
			continue
		}

		description := "published by " + name
		for _, p := range app.PortsOf(raw.Config) {
			to := cmp.Or(f.appDestination(name), destinationOf(present, description))
			if to != "" && !p.Address.IsLoopback() {
				all = append(all, incus.NetworkACLRule{Description: description, Destination: to, Protocol: p.Protocol, DestinationPort: p.TargetText()})
			}
		}
	}

	// Keep the peer and tunnel rules, and point each upstream rule at the current addresses of its service.
	for _, rule := range candidates {
		var client, service string
		if isPeerOrTunnelRule(rule) {
			all = append(all, rule)
		} else if _, err := fmt.Sscanf(rule.Description, upstreamRule, &client, &service); err == nil && f.protectsApp(service) {
			rule.Destination = cmp.Or(f.appDestination(service), destinationOf(present, rule.Description))
			if rule.Destination != "" {
				all = append(all, rule)
			}
		}
	}

	// The rules for an offline instance can't be computed, so keep all rules that the server has stored. present also holds the rules
	// that the caller has only just added. Those have no action yet, and the loop above has dealt with them.
	if f.mayHaveOfflineInstance() {
		all = append(all, slices.DeleteFunc(slices.Clone(present), func(rule incus.NetworkACLRule) bool { return rule.Action == "" })...)
	}

	for n := range all {
		all[n] = allow(all[n])
	}
	slices.SortFunc(all, func(a, b incus.NetworkACLRule) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return slices.Compact(all), nil
}

// destinationOf returns the destination of the first rule with this description, or "" if there is none.
func destinationOf(rules []incus.NetworkACLRule, description string) string {
	for _, rule := range rules {
		if rule.Description == description {
			return rule.Destination
		}
	}
	return ""
}

// updatedACL reads the ACL, applies edit and recomputes the ingress rules. It returns the result and the ETag, or nil if no rule changes.
func (f firewall) updatedACL(ctx context.Context, edit func(*incus.NetworkACL)) (*incus.NetworkACL, string, error) {
	acl, etag, err := f.server.GetNetworkACL(ctx, f.Name)
	if err != nil {
		return nil, "", fmt.Errorf("could not read ACL %s: %w", f.Name, err)
	}

	ingress, egress := slices.Clone(acl.Ingress), slices.Clone(acl.Egress)
	edit(acl)
	acl.Ingress, err = f.ingressRules(ctx, acl.Ingress)
	if err != nil || (slices.Equal(ingress, acl.Ingress) && slices.Equal(egress, acl.Egress)) {
		return nil, "", err
	}
	return acl, etag, nil
}

// update writes the result of updatedACL. It makes up to three attempts if the ACL is modified concurrently.
func (f firewall) update(ctx context.Context, edit func(*incus.NetworkACL)) error {
	aclMutex.Lock()
	defer aclMutex.Unlock()

	// Drop the cached ACL, because Admit in another apply can write it without holding the stack's lock.
	incus.ForgetACL(ctx, f.Name)
	for try := 1; ; try++ {
		acl, etag, err := f.updatedACL(ctx, edit)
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

// AdmitPorts writes the firewall rules for the published ports of the given services. Their new instances must already exist.
func AdmitPorts(ctx context.Context, server Incus, project string, services []string) error {
	list, err := inventory.ReadProject(ctx, server, inventory.NoStates)
	if err != nil {
		return err
	}
	// Passing the services as the previous upstreams of no App makes Admit recompute the firewalls of their bridges, without adding upstream rules.
	const noApp, noNetwork = "", ""
	return Admit(ctx, server, list, project, noApp, noNetwork, nil, services)
}

// Admit updates the firewalls of stacks so that new instances of the App name, which are on the given network, can reach the services in upstreams.
// The services in previousUpstreams admit only the present instances of the App that still use them.
func Admit(ctx context.Context, server Incus, instances inventory.Project, project, name, network string, upstreams, previousUpstreams []string) error {
	owners := map[string]string{} // the stack of each bridge that has one of the upstreams
	for _, other := range slices.Concat(upstreams, previousUpstreams) {
		for _, raw := range instances.OfApp(other) {
			if owner := app.StackOf(raw.Config); owner != "" {
				owners[app.NetworkOf(raw.ExpandedDevices["eth0"])] = owner
			}
		}
	}
	delete(owners, "") // from instances that are on no managed network
	if len(owners) == 0 {
		return nil
	}

	// Drop cached responses and read the instances again, because the caller doesn't hold the locks of these stacks.
	incus.Forget(ctx)
	list, err := inventory.ReadProject(ctx, server, inventory.NoStates)
	if err != nil {
		return err
	}
	list, err = list.WithStates(ctx, server, func(raw incus.Instance) bool { return owners[app.NetworkOf(raw.ExpandedDevices["eth0"])] != "" })
	if err != nil {
		return err
	}

	for bridge, owner := range owners {
		current, err := server.GetNetwork(ctx, bridge)
		if err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not read network %s: %w", bridge, err)
		}
		isStackBridge := err == nil && current.Type == "bridge" && (Network{Project: project, Owner: owner}).owns(current.Config)
		if !isStackBridge {
			continue
		}
		if err := app.CheckFormatTag("network "+bridge, current.Config); err != nil {
			return err
		}

		f := firewall{parseBridge(*current), server, list}
		added, err := f.upstreamRules(ctx, name, network, upstreams)
		if err != nil {
			return err
		}
		acl, _, err := server.GetNetworkACL(ctx, bridge)
		if err != nil {
			return fmt.Errorf("could not read ACL %s: %w", bridge, err)
		}
		inUse, err := f.clientRules(ctx, name, acl.Ingress)
		if err != nil {
			return err
		}
		inUse = slices.DeleteFunc(inUse, func(rule incus.NetworkACLRule) bool { return slices.ContainsFunc(added, describedAs(rule.Description)) })

		appRulePrefix := fmt.Sprintf(upstreamRule, name, "") // matches the App's rules for any upstream
		err = f.update(ctx, func(acl *incus.NetworkACL) {
			acl.Ingress = slices.Concat(slices.DeleteFunc(acl.Ingress, func(rule incus.NetworkACLRule) bool {
				return strings.HasPrefix(rule.Description, appRulePrefix)
			}), added, inUse)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
