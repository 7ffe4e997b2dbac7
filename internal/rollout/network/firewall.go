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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// Bridges reach each other through the server, so a stack's bridge has an ACL. It admits the bridge's own subnet, which includes the server,
// the published ports, and the Apps that have a service as their upstream.

// upstreamRule is the description of the rule that admits an App to a service's App.
const upstreamRule = "upstream: %s uses %s"

// writing serializes this process's changes of ACLs, because Incus doesn't check their ETags atomically.
var writing sync.Mutex

func (n Network) provideACL(ctx context.Context, server Incus) error {
	acl, _, err := server.GetNetworkACL(ctx, n.Name())
	if err == nil {
		return n.check("ACL", acl.Config)
	}
	if errors.Is(err, incus.ErrNotFound) {
		err = server.CreateNetworkACL(ctx, incus.NetworkACL{Name: n.Name(), Config: n.tags()})
	}
	if err != nil {
		return fmt.Errorf("could not create ACL %s: %w", n.Name(), err)
	}
	return nil
}

func allow(rule incus.NetworkACLRule) incus.NetworkACLRule {
	rule.Action, rule.State = "allow", "enabled"
	return rule
}

func subnetOf(network *incus.Network) string {
	prefix, err := netip.ParsePrefix(network.Config["ipv4.address"])
	if err != nil {
		return ""
	}
	return prefix.Masked().String()
}

// addressesOf returns the IPv4 addresses of an App's running instances, separated by commas.
func addressesOf(list inventory.Project, name string) string {
	var all []string
	for _, raw := range list.OfApp(name) {
		if raw.State != nil {
			for _, a := range raw.State.Network["eth0"].Addresses {
				if a.Family == "inet" && a.Scope == "global" {
					all = append(all, a.Address)
				}
			}
		}
	}
	slices.Sort(all)
	return strings.Join(all, ",")
}

// firewall computes the rules of one bridge.
type firewall struct {
	Network
	server Incus
	list   inventory.Project // with the states
}

// guards reports whether an instance is behind the firewall.
func (f firewall) guards(raw incus.Instance) bool {
	return app.OwnerOf(raw.Config) != "" && f.attached(raw)
}

func (f firewall) has(name string) bool { return slices.ContainsFunc(f.list.OfApp(name), f.guards) }

// admit returns the rules for the upstreams of an App on a network. It has none for an App that comes from no bridge of the server.
func (f firewall) admit(ctx context.Context, name, network string, upstreams []string) ([]incus.NetworkACLRule, error) {
	upstreams = slices.DeleteFunc(slices.Clone(upstreams), func(other string) bool { return !f.has(other) })
	if len(upstreams) == 0 || network == "" || network == f.Name() {
		return nil, nil
	}
	from, err := f.server.GetNetwork(ctx, network)
	if err != nil || from.Type != "bridge" || subnetOf(from) == "" {
		return nil, err
	}
	var all []incus.NetworkACLRule
	for _, other := range upstreams {
		all = append(all, incus.NetworkACLRule{Description: fmt.Sprintf(upstreamRule, name, other), Source: subnetOf(from)})
	}
	return all, nil
}

// rules returns the rules that follow from the instances. Of the present ones, it keeps those for upstreams, because their Apps may not have
// an instance yet, and those of stopped services.
func (f firewall) rules(ctx context.Context, own *incus.Network, present []incus.NetworkACLRule) ([]incus.NetworkACLRule, error) {
	all := []incus.NetworkACLRule{{Description: "the stack and the server", Source: subnetOf(own)}}
	pending := slices.Clone(present)
	for _, raw := range f.list.Instances {
		name := raw.Config[app.KeyApp]
		if !f.guards(raw) {
			found, err := f.admit(ctx, name, inventory.ManagedNetwork(raw.ExpandedDevices), slices.Sorted(maps.Values(app.Uses(raw.Config))))
			if err != nil {
				return nil, err
			}
			pending = append(pending, found...)
			continue
		}
		description := "published by " + name
		for _, p := range app.PortsOf(raw.Config) {
			to := cmp.Or(addressesOf(f.list, name), destinationOf(present, description))
			if to != "" && !p.Address.IsLoopback() {
				all = append(all, incus.NetworkACLRule{Description: description, Destination: to, Protocol: p.Protocol, DestinationPort: p.TargetText()})
			}
		}
	}
	for _, rule := range pending {
		var client, service string
		if _, err := fmt.Sscanf(rule.Description, upstreamRule, &client, &service); err == nil && f.has(service) {
			if rule.Destination = cmp.Or(addressesOf(f.list, service), destinationOf(present, rule.Description)); rule.Destination != "" {
				all = append(all, rule)
			}
		}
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

// update writes the rules. edit changes the present ones first.
func (f firewall) update(ctx context.Context, edit func([]incus.NetworkACLRule) []incus.NetworkACLRule) error {
	writing.Lock()
	defer writing.Unlock()
	own, err := f.Get(ctx, f.server)
	if err != nil || own == nil || own.Type != "bridge" {
		return err
	}
	for try := 1; ; try++ {
		acl, etag, err := f.server.GetNetworkACL(ctx, f.Name())
		if err != nil {
			return fmt.Errorf("could not read ACL %s: %w", f.Name(), err)
		}
		want, err := f.rules(ctx, own, edit(slices.Clone(acl.Ingress)))
		if err != nil || slices.Equal(want, acl.Ingress) {
			return err
		}
		acl.Ingress = want
		if err = f.server.UpdateNetworkACL(ctx, *acl, etag); err == nil {
			return nil
		}
		if try == 3 || !errors.Is(err, incus.ErrPrecondition) {
			return fmt.Errorf("could not change ACL %s: %w", f.Name(), err)
		}
	}
}

// Matches reports whether Join would change nothing.
func (n Network) Matches(ctx context.Context, server Incus, user string, names map[string]string) (bool, error) {
	own, err := n.Get(ctx, server)
	if err != nil || own == nil || n.Uplink != "" {
		return own != nil, err
	}
	list, err := inventory.ReadProject(ctx, server, inventory.AllStates)
	if err != nil || differs(own.Config, n.config(own, list, user, names)) {
		return false, err
	}
	acl, _, err := server.GetNetworkACL(ctx, n.Name())
	if err != nil {
		return false, err
	}
	want, err := firewall{n, server, list}.rules(ctx, own, acl.Ingress)
	return slices.Equal(want, acl.Ingress), err
}

// Admit lets an App on a network reach those of its upstreams that are behind a firewall. former are its earlier upstreams. Their rules are
// removed, unless an instance of the App still has them.
func Admit(ctx context.Context, server Incus, seen inventory.Project, project, name, network string, upstreams, former []string) error {
	owners := map[string]bool{}
	for _, other := range slices.Concat(upstreams, former) {
		for _, raw := range seen.OfApp(other) {
			owners[app.OwnerOf(raw.Config)] = true
		}
	}
	if delete(owners, ""); len(owners) == 0 {
		return nil
	}
	list, err := inventory.ReadProject(ctx, server, inventory.AllStates)
	if err != nil {
		return err
	}
	for owner := range owners {
		f := firewall{Network{Project: project, Owner: owner}, server, list}
		added, err := f.admit(ctx, name, network, upstreams)
		if err != nil {
			return err
		}
		err = f.update(ctx, func(rules []incus.NetworkACLRule) []incus.NetworkACLRule {
			return append(slices.DeleteFunc(rules, func(rule incus.NetworkACLRule) bool {
				return strings.HasPrefix(rule.Description, fmt.Sprintf(upstreamRule, name, ""))
			}), added...)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
