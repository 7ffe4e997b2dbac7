package network

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
)

// A hub is a bridge without instances, and an ACL of the same name. The bridges that have the same shared networks use one hub: they also have
// its ACL, which admits their peers, and they pass names on to its name server. So a stack that joins changes the hub, and none of its peers.
//
// Address sets would be no quicker than the ACL: Incus 7.0 applies either once for each bridge that uses it, and up to 7.0.1 it empties a set
// meanwhile. One real bridge for all would restart its name server for each alias, and a running instance can't change over to it.

// keyHub is the tag of a hub's bridge and ACL. It has the names of the networks.
const keyHub = app.TagPrefix + "hub"

// hub is the identity of a hub.
type hub struct {
	project  string
	networks []string // empty for none
	internal bool
}

// hubPrefix begins the names of a project's hubs. The name of a stack can't begin with a dash.
func hubPrefix(project string) string {
	return fmt.Sprintf("%s-%.2x-", Prefix, sha256.Sum256([]byte(project)))
}

// name is empty for no hub.
func (h hub) name() string {
	if len(h.networks) == 0 {
		return ""
	}
	return fmt.Sprintf("%s%.3x", hubPrefix(h.project), sha256.Sum256(fmt.Appendf(nil, "%s %q %t", h.project, h.networks, h.internal)))
}

func (h hub) tags() map[string]string {
	return map[string]string{app.KeyFormat: app.FormatTag, app.KeyProject: h.project, keyHub: strings.Join(h.networks, ",")}
}

func isHubOf(project string, config map[string]string) bool {
	return config[keyHub] != "" && config[app.KeyProject] == project
}

// check returns an error unless a network or an ACL is a hub of the project.
func (h hub) check(what string, config map[string]string) error {
	if !isHubOf(h.project, config) {
		return fmt.Errorf("%w: the %s has the name that the shared network %s needs. Rename it", inventory.ErrExists, what, h.networks[0])
	}
	return app.CheckFormatTag(what, config)
}

// asSegment returns a bridge that is on the hub's networks, and has no names of its own.
func (h hub) asSegment() segment {
	s := segment{members: members{Networks: map[string][]string{}, Internal: h.internal}}
	for _, name := range h.networks {
		s.Networks[name] = nil
	}
	return s
}

// dnsmasq passes each name of the hub's networks on to the bridge that has it.
func (h hub) dnsmasq(all []segment) string {
	s := h.asSegment()
	return "dns-forward-max=1000\n" + s.dnsmasq(neighbours{peers: s.peers(all)}) // the default, 150 open questions, is meant for one bridge
}

// acl admits the bridges of the hub's networks. From an internal bridge, it opens the way to them, but not to the server.
func (h hub) acl(all []segment) incus.NetworkACL {
	var subnets, instances []string
	for _, peer := range h.asSegment().peers(all) {
		subnets = append(subnets, subnetOf(peer.Network))
		instances = append(instances, rangesWithout(gatewayOf(peer.Network), nil))
	}

	acl := incus.NetworkACL{Name: h.name(), Config: h.tags()}
	if len(subnets) == 0 { // a rule without addresses would admit all
		return acl
	}
	acl.Ingress = []incus.NetworkACLRule{allow(incus.NetworkACLRule{Description: peerRule, Source: strings.Join(set(subnets), ",")})}
	if h.internal {
		acl.Egress = []incus.NetworkACLRule{allow(incus.NetworkACLRule{Description: peerRule, Destination: strings.Join(set(instances), ",")})}
	}
	return acl
}

// hubState is a hub as the server has it.
type hubState struct {
	hub
	bridge *incus.Network    // nil if it is missing
	rules  *incus.NetworkACL // likewise
}

func (h hub) read(ctx context.Context, server Incus) (have hubState, err error) {
	have.hub = h
	have.bridge, err = server.GetNetwork(ctx, h.name())
	if err == nil && !incomplete(*have.bridge) {
		err = h.check("network "+h.name(), have.bridge.Config)
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return have, fmt.Errorf("could not read network %s: %w", h.name(), err)
	}

	have.rules, _, err = server.GetNetworkACL(ctx, h.name())
	if err == nil {
		err = h.check("ACL "+h.name(), have.rules.Config)
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return have, fmt.Errorf("could not read ACL %s: %w", h.name(), err)
	}
	return have, nil
}

func (h hubState) hasBridge() bool { return h.bridge != nil && !incomplete(*h.bridge) }

func (h hubState) hasNames(all []segment) bool {
	return h.hasBridge() && h.bridge.Config["raw.dnsmasq"] == h.dnsmasq(all)
}

func (h hubState) hasRules(all []segment) bool {
	want := h.acl(all)
	return h.rules != nil && slices.Equal(h.rules.Ingress, want.Ingress) && slices.Equal(h.rules.Egress, want.Egress)
}

// writeHub brings a hub up to date, and returns its bridge. The bridge is made first and deleted last, so that no ACL is left without it.
func (v view) writeHub(ctx context.Context, h hubState) (_ incus.Network, err error) {
	if !h.hasBridge() {
		h.bridge, err = v.createHub(ctx, h)
		if err != nil {
			return incus.Network{}, fmt.Errorf("could not set up network %s: %w", h.name(), err)
		}
	}

	var writes errgroup.Group // each takes seconds in a large home
	writes.Go(func() error { return h.writeNames(ctx, v.server, v.next.segments()) })
	writes.Go(func() error { return h.writeRules(ctx, v.server, v.next.segments()) })
	return *h.bridge, writes.Wait()
}

func (h hubState) writeNames(ctx context.Context, server Incus, all []segment) error {
	if h.hasNames(all) {
		return nil
	}
	if err := server.PatchNetwork(ctx, h.name(), map[string]string{"raw.dnsmasq": h.dnsmasq(all)}); err != nil {
		return fmt.Errorf("could not set up network %s: %w", h.name(), err)
	}
	return nil
}

func (h hubState) writeRules(ctx context.Context, server Incus, all []segment) (err error) {
	switch {
	case h.rules == nil:
		err = server.CreateNetworkACL(ctx, h.acl(all))
	case !h.hasRules(all):
		err = nftables.UpdateACL(ctx, server, h.acl(all), "")
	}
	if err != nil {
		return fmt.Errorf("could not change ACL %s: %w", h.name(), err)
	}
	return nil
}

func (v view) createHub(ctx context.Context, h hubState) (*incus.Network, error) {
	if h.bridge != nil {
		if err := v.server.DeleteNetwork(ctx, h.name()); err != nil {
			return nil, err
		}
	}

	config := map[string]string{"ipv4.dhcp": "false", "ipv6.address": "none", "raw.dnsmasq": h.dnsmasq(v.next.segments())}
	maps.Copy(config, h.tags())
	err := v.withSubnets(ctx, func(used uses) (incus.Network, error) {
		subnet, err := Network{Project: h.project, Owner: h.name()}.choose(used, v.layout)
		if err != nil {
			return incus.Network{}, err
		}
		config["ipv4.address"] = subnet.String()
		return incus.Network{Name: h.name(), Config: config}, v.server.CreateNetwork(ctx, h.name(), "bridge", config)
	})
	if err != nil {
		return nil, err
	}
	return v.server.GetNetwork(ctx, h.name())
}

// deleteHub leaves a hub as it is while a bridge has its ACL. The next apply of that bridge's stack deletes it.
func (v view) deleteHub(ctx context.Context, name string) error {
	have, err := v.server.GetNetwork(ctx, name)
	if err == nil && !incomplete(*have) && !isHubOf(v.Project, have.Config) {
		return nil
	}
	if err == nil {
		err = v.server.DeleteNetworkACL(ctx, name)
	}
	if err == nil || errors.Is(err, incus.ErrNotFound) {
		err = v.server.DeleteNetwork(ctx, name)
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) && !errors.Is(err, incus.ErrInUse) {
		return fmt.Errorf("could not delete network %s: %w", name, err)
	}
	return nil
}
