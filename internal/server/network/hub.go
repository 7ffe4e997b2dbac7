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

// This file manages hubs, which connect the bridges of different stacks that share a Compose network. A hub is a bridge without instances, plus an
// ACL of the same name. All bridges with the same set of shared networks use the same hub: they attach its ACL, which admits their peers, and they
// forward unknown DNS names to its name server. When a stack joins a network, only the hub changes, and none of the peers.
//
// A bridge can have several ACLs, which are Incus's firewall rules. A stackView is one stack's view of the project's networks during an apply, and its
// desiredRoster lists the project's bridges as they will be afterwards.
//
// Two alternatives don't work better. Incus address sets are no faster than an ACL: Incus 7.0 applies either once for each bridge that uses it, and
// up to 7.0.1 it empties the set while doing so. A single real bridge for all stacks would restart its name server for each new alias, and a running
// instance can't be moved to it.

// keyHub is the tag that marks a hub's bridge and ACL. Its value lists the shared Compose networks.
const keyHub = app.TagPrefix + "hub"

// hub identifies a hub.
type hub struct {
	project  string
	networks []string // the shared Compose networks; empty means that there is no hub
	internal bool     // the hub serves internal bridges, which can reach only their peers
}

// hubPrefix returns the prefix of the names of a project's hubs. A dash follows Prefix where a stack's bridge has the stack's name. That name
// never begins with a dash, so the result matches no stack's bridge.
func hubPrefix(project string) string {
	return fmt.Sprintf("%s-%.2x-", Prefix, sha256.Sum256([]byte(project)))
}

// name returns the name of the hub's bridge and ACL, or "" if h has no networks.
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

// checkOwnership returns an error unless a network or ACL is a hub of the project and has a supported format.
func (h hub) checkOwnership(what string, config map[string]string) error {
	if !isHubOf(h.project, config) {
		return fmt.Errorf("%w: the %s has the name that the shared network %s needs. Rename it", inventory.ErrExists, what, h.networks[0])
	}
	return app.CheckFormatTag(what, config)
}

// asBridge represents the hub as a bridge that is on the shared networks and has no services, so that its peers can be computed as for any bridge.
func (h hub) asBridge() bridgeState {
	s := bridgeState{memberSummary: memberSummary{Networks: map[string][]string{}, Internal: h.internal}}
	for _, name := range h.networks {
		s.Networks[name] = nil
	}
	return s
}

// dnsmasqConfig returns the hub's raw.dnsmasq, which forwards each name on the shared networks to the bridge that has the service.
func (h hub) dnsmasqConfig(all []bridgeState) string {
	s := h.asBridge()
	// The default limit of 150 concurrent queries is meant for a single bridge.
	return "dns-forward-max=1000\n" + s.dnsmasqConfig(neighbours{peers: s.peers(all)})
}

// acl returns the hub's ACL, which admits all bridges on the shared networks. For internal bridges, it also allows outgoing traffic to the instances
// on those bridges, but not to the server.
func (h hub) acl(all []bridgeState) incus.NetworkACL {
	var subnets, instances []string
	for _, peer := range h.asBridge().peers(all) {
		subnets = append(subnets, subnetOf(peer.Network))
		instances = append(instances, instanceRanges(gatewayOf(peer.Network)))
	}

	acl := incus.NetworkACL{Name: h.name(), Config: h.tags()}
	if len(subnets) == 0 { // a rule without addresses would admit everything
		return acl
	}
	acl.Ingress = []incus.NetworkACLRule{allow(incus.NetworkACLRule{Description: peerRule, Source: strings.Join(sortedUnion(subnets), ",")})}
	if h.internal {
		acl.Egress = []incus.NetworkACLRule{allow(incus.NetworkACLRule{Description: peerRule, Destination: strings.Join(sortedUnion(instances), ",")})}
	}
	return acl
}

// hubState is a hub as read from the server.
type hubState struct {
	hub
	bridge     *incus.Network    // nil if the bridge is missing
	currentACL *incus.NetworkACL // nil if the ACL is missing
}

// read returns the hub's bridge and ACL as they are on the server. It returns an error if an unrelated network or ACL has the hub's name.
func (h hub) read(ctx context.Context, server Incus) (current hubState, err error) {
	current.hub = h
	current.bridge, err = server.GetNetwork(ctx, h.name())
	if err == nil && !isIncomplete(*current.bridge) {
		err = h.checkOwnership("network "+h.name(), current.bridge.Config)
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return current, fmt.Errorf("could not read network %s: %w", h.name(), err)
	}

	current.currentACL, _, err = server.GetNetworkACL(ctx, h.name())
	if err == nil {
		err = h.checkOwnership("ACL "+h.name(), current.currentACL.Config)
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return current, fmt.Errorf("could not read ACL %s: %w", h.name(), err)
	}
	return current, nil
}

func (h hubState) hasBridge() bool { return h.bridge != nil && !isIncomplete(*h.bridge) }

// hasCurrentDNS reports whether the hub's name server is up to date for all, the bridges of the project.
func (h hubState) hasCurrentDNS(all []bridgeState) bool {
	return h.hasBridge() && h.bridge.Config["raw.dnsmasq"] == h.dnsmasqConfig(all)
}

func (h hubState) hasCurrentRules(all []bridgeState) bool {
	want := h.acl(all)
	return h.currentACL != nil && slices.Equal(h.currentACL.Ingress, want.Ingress) && slices.Equal(h.currentACL.Egress, want.Egress)
}

// writeHub creates or updates a hub, and returns its bridge. The bridge is created before the ACL and deleted after it, so that an interrupted apply
// never leaves the ACL without its bridge.
func (v stackView) writeHub(ctx context.Context, h hubState) (_ incus.Network, err error) {
	if !h.hasBridge() {
		h.bridge, err = v.createHub(ctx, h)
		if err != nil {
			return incus.Network{}, fmt.Errorf("could not set up network %s: %w", h.name(), err)
		}
	}

	var writes errgroup.Group // in a large installation, each write takes seconds
	writes.Go(func() error { return h.writeDNS(ctx, v.server, v.desiredRoster.bridges()) })
	writes.Go(func() error { return h.writeRules(ctx, v.server, v.desiredRoster.bridges()) })
	return *h.bridge, writes.Wait()
}

func (h hubState) writeDNS(ctx context.Context, server Incus, all []bridgeState) error {
	if h.hasCurrentDNS(all) {
		return nil
	}
	if err := server.PatchNetwork(ctx, h.name(), map[string]string{"raw.dnsmasq": h.dnsmasqConfig(all)}); err != nil {
		return fmt.Errorf("could not set up network %s: %w", h.name(), err)
	}
	return nil
}

func (h hubState) writeRules(ctx context.Context, server Incus, all []bridgeState) (err error) {
	switch {
	case h.currentACL == nil:
		err = server.CreateNetworkACL(ctx, h.acl(all))
	case !h.hasCurrentRules(all):
		err = nftables.UpdateACL(ctx, server, h.acl(all), "") // no ETag, so the write is unconditional
	}
	if err != nil {
		return fmt.Errorf("could not change ACL %s: %w", h.name(), err)
	}
	return nil
}

// createHub creates the hub's bridge in a free subnet, replacing the remains of an interrupted creation.
func (v stackView) createHub(ctx context.Context, h hubState) (*incus.Network, error) {
	if h.bridge != nil {
		if err := v.server.DeleteNetwork(ctx, h.name()); err != nil {
			return nil, err
		}
	}

	config := map[string]string{"ipv4.dhcp": "false", "ipv6.address": "none", "raw.dnsmasq": h.dnsmasqConfig(v.desiredRoster.bridges())}
	maps.Copy(config, h.tags())
	err := v.createWithRetry(ctx, func(used usedSubnets) (incus.Network, error) {
		// The search for a free subnet starts at a hash of Owner, so the hub's name stands in for a stack's name.
		subnet, err := Network{Project: h.project, Owner: h.name()}.chooseSubnet(used, v.layout)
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

// deleteHub deletes a hub, unless a bridge still uses the hub's ACL. In that case, the next apply of that bridge's stack deletes the hub.
func (v stackView) deleteHub(ctx context.Context, name string) error {
	current, err := v.server.GetNetwork(ctx, name)
	if err == nil && !isIncomplete(*current) && !isHubOf(v.Project, current.Config) { // an unrelated network has a hub's name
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
