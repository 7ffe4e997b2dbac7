package network

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file manages the bridge of a homelabops_network resource, which Apps outside of stacks can join. Package addresses assigns the addresses of
// their instances. In a cluster, each node has a "link": a small container on the bridge that answers DNS queries and tunnels packets to the other nodes.
// A Link value holds the settings that these containers share.

// ForApps is the desired state of a homelabops_network's bridge. The bridge's settings depend on the cluster's nodes but not on any App, so a rollout
// never changes the bridge.
type ForApps struct {
	Project, Name string
	Subnet        addresses.Subnet // the zero value chooses a free subnet
	IsUnencrypted bool             // the tunnel between nodes is not encrypted
	ReplacedName  string           // when planning: the network that Terraform destroys before it creates this one
}

// AppBridge is the bridge of a homelabops_network as read from the server.
type AppBridge struct {
	ForApps
	Addressed Addressed
	UsedBy    []string // the API paths of the instances and profiles that use the bridge

	config map[string]string
}

// Read reads the bridge from the server. It returns nil if the bridge is missing or its creation was interrupted, and inventory.ErrExists if an
// unrelated network has the same name.
func (a ForApps) Read(ctx context.Context, server Incus) (*AppBridge, error) {
	current, err := server.GetNetwork(ctx, a.Name)
	if errors.Is(err, incus.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("could not read network %s: %w", a.Name, err)
	}

	switch isOurs := current.Config[app.KeyNetwork] != ""; {
	case current.Type == "bridge" && isIncomplete(*current) && len(current.Config) == 0: // a pending network has no tags yet
		return nil, nil
	case !isOurs:
		return nil, fmt.Errorf("%w: the server has a network or an interface %q that is no homelabops_network. Choose another name",
			inventory.ErrExists, a.Name)
	case current.Config[app.KeyProject] != a.Project:
		return nil, fmt.Errorf("%w: network %s belongs to project %s. Choose another name", inventory.ErrExists, a.Name, current.Config[app.KeyProject])
	case isIncomplete(*current):
		return nil, nil
	}
	return a.parse(*current)
}

// parse converts the Incus network to an AppBridge.
func (a ForApps) parse(current incus.Network) (_ *AppBridge, err error) {
	if err := app.CheckFormatTag("network "+a.Name, current.Config); err != nil {
		return nil, err
	}
	a.Subnet, err = addresses.ParseSubnet(gatewayOf(current).Masked().String())
	if err != nil {
		return nil, inventory.Refusal("network %s has ipv4.address = %q, which the provider has not set. Restore its earlier value",
			a.Name, current.Config["ipv4.address"]).Err
	}

	link := cmp.Or(parseBridge(current).Link, &Link{}) // the link settings that desiredConfig has stored
	a.IsUnencrypted = link.IsUnencrypted
	addressed := Addressed{Name: a.Name, Gateway: a.Subnet.Gateway(), Addressing: Addressing{Link: link}}
	return &AppBridge{ForApps: a, Addressed: addressed, UsedBy: current.UsedBy, config: current.Config}, nil
}

// ChooseSubnet returns the subnet for a new bridge. It returns inventory.ErrRefused if the configured subnet is in use, or if the project allows no
// bridges.
func (a ForApps) ChooseSubnet(ctx context.Context, server Incus) (addresses.Subnet, error) {
	project, err := server.GetProject(ctx, a.Project)
	if err != nil {
		return a.Subnet, err
	}
	if allowsOnlyOVN(*project) {
		return a.Subnet, inventory.Refusal("project %s has features.networks, so Incus allows no bridge in it. Use a project without that feature",
			a.Project).Err
	}

	n := Network{Project: a.Project, Owner: app.NetworkOwner(a.Name)}
	known, _ := readRoster(ctx, server, a.Project) // this index of the project's bridges only saves requests, so an error doesn't matter
	used, err := n.readUsedSubnets(ctx, server, known)
	if err != nil {
		return a.Subnet, fmt.Errorf("could not find a subnet: %w", err)
	}

	// The network itself and its predecessor are deleted before the bridge is created, so their subnets count as free.
	used = slices.DeleteFunc(used, func(u usedSubnet) bool { return u.usedBy == "network "+a.Name || u.usedBy == "network "+a.ReplacedName })

	if !a.Subnet.IsValid() {
		gateway, err := n.freeSubnet(used)
		return addresses.Subnet{Prefix: gateway.Masked()}, err
	}
	if err := used.conflict(a.Subnet.Prefix); err != nil {
		return a.Subnet, inventory.Refusal("%s. Choose another subnet, or remove the argument to get a free one", err).Err
	}
	return a.Subnet, nil
}

// Create creates the bridge. The caller must hold the Lock, and Read must have returned nil.
func (a ForApps) Create(ctx context.Context, server Incus, nodes fleet.Fleet) (err error) {
	if err := a.Delete(ctx, server); err != nil { // removes the remains of an interrupted creation
		return err
	}
	a.Subnet, err = a.ChooseSubnet(ctx, server)
	if err != nil {
		return err
	}
	config, err := a.desiredConfig(ctx, server, nodes, &Link{})
	if err != nil {
		return err
	}

	config["ipv4.nat"] = "true"
	config["ipv6.address"] = "none"
	if err := server.CreateNetwork(ctx, a.Name, "bridge", config); err != nil {
		return fmt.Errorf("could not create network %s: %w", a.Name, err)
	}
	return nil
}

// Changes returns the config keys to update on an existing bridge, for example after a node was added or the encryption setting changed.
func (a ForApps) Changes(ctx context.Context, server Incus, nodes fleet.Fleet, current AppBridge) (map[string]string, error) {
	a.Subnet = current.Subnet
	config, err := a.desiredConfig(ctx, server, nodes, current.Addressed.Link)
	maps.DeleteFunc(config, func(key, value string) bool { return current.config[key] == value })
	return config, err
}

// linkMAC is the MAC address of every link container. It is fixed, because instances cache it for all addresses on other nodes, and would need half a
// minute to learn a different one.
const linkMAC = "02:68:6c:00:00:02"

// desiredConfig returns the config keys that the provider keeps up to date. In a cluster, they make dnsmasq forward the names of instances to the
// link, because an instance may be on another node. previous holds the link settings that the bridge has now.
func (a ForApps) desiredConfig(ctx context.Context, server Incus, nodes fleet.Fleet, previous *Link) (map[string]string, error) {
	config := map[string]string{
		app.KeyFormat: app.FormatTag, app.KeyProject: a.Project, app.KeyNetwork: a.Name,
		"ipv4.address": a.Subnet.Gateway().String(), "ipv4.dhcp.ranges": addresses.FormatRange(a.Subnet.DHCPAddresses()),
		// Leases are short, because a node keeps the lease of an instance that has moved away, and keeps resolving its name.
		"ipv4.dhcp.expiry": "15m",
	}
	link := &Link{Address: a.Subnet.Gateway().Addr().Next(), MAC: linkMAC, IsUnencrypted: a.IsUnencrypted, LearnsHosts: true}

	if nodes.Mode == fleet.Cluster {
		if err := a.addTunnel(ctx, server, nodes, link, previous); err != nil {
			return nil, err
		}
		config["raw.dnsmasq"] = fmt.Sprintf("server=/incus/%[1]s\nserver=//%[1]s", link.Address) // "//" matches names without a dot
	}

	// Store the link settings in the tag in which a stack's bridge describes its members. This bridge has no members, so the rest stays empty.
	text, _ := json.Marshal(memberSummary{Addressing: Addressing{Link: link}}) // can't fail for strings and addresses
	config[keyMembers] = string(text)
	return config, nil
}

// addTunnel gives link a port and a tunnel end on each node. The ends get addresses outside the ranges for instances.
func (a ForApps) addTunnel(ctx context.Context, server Incus, nodes fleet.Fleet, link, previous *Link) error {
	bridge := incus.Network{Name: a.Name, Config: map[string]string{"ipv4.address": a.Subnet.Gateway().String()}}
	used := slices.Concat([]netip.Addr{link.Address}, a.Subnet.Pool(), a.Subnet.DHCPAddresses())
	for _, node := range nodes.Nodes {
		used = append(used, previous.Nodes[node.Name].LinkAddress)
	}

	ends := &allocator{bridge: bridge, nodes: nodes, usedAddresses: used}
	if previous.Port == 0 { // a new tunnel needs a port that no other tunnel uses
		ends.usedPorts, ends.err = readTunnelPorts(ctx, server, nil) // nil: no other bridges are about to be created
	}
	ends.addTunnel(link, previous)
	return ends.err
}

// Delete deletes the bridge if it exists. Call Read first, which checks that the network belongs to this resource.
func (a ForApps) Delete(ctx context.Context, server Incus) error {
	if err := server.DeleteNetwork(ctx, a.Name); err != nil && !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not delete network %s: %w", a.Name, err)
	}
	return nil
}
