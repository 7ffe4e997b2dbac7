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

// ForApps is the bridge of a homelabops_network. Its settings depend on the nodes alone, so no rollout changes it.
type ForApps struct {
	Project, Name string
	Subnet        addresses.Subnet // invalid for any
	Plain         bool             // without encryption
	Former        string           // in a plan, the network that is destroyed first
}

// AppBridge is a ForApps as the server has it.
type AppBridge struct {
	ForApps
	Addressed Addressed
	UsedBy    []string // see incus.Network

	config map[string]string
}

// Read returns nil if the bridge is missing, or if its creation was interrupted. It returns inventory.ErrExists for another network of that name.
func (a ForApps) Read(ctx context.Context, server Incus) (*AppBridge, error) {
	have, err := server.GetNetwork(ctx, a.Name)
	if errors.Is(err, incus.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("could not read network %s: %w", a.Name, err)
	}

	switch isOurs := have.Config[app.KeyNetwork] != ""; {
	case have.Type == "bridge" && incomplete(*have) && len(have.Config) == 0: // a pending one can't have tags yet
		return nil, nil
	case !isOurs:
		return nil, fmt.Errorf("%w: the server has a network or an interface %q that is no homelabops_network. Choose another name",
			inventory.ErrExists, a.Name)
	case have.Config[app.KeyProject] != a.Project:
		return nil, fmt.Errorf("%w: network %s belongs to project %s. Choose another name", inventory.ErrExists, a.Name, have.Config[app.KeyProject])
	case incomplete(*have):
		return nil, nil
	}
	return a.found(*have)
}

func (a ForApps) found(have incus.Network) (_ *AppBridge, err error) {
	if err := app.CheckFormatTag("network "+a.Name, have.Config); err != nil {
		return nil, err
	}
	a.Subnet, err = addresses.ParseSubnet(gatewayOf(have).Masked().String())
	if err != nil {
		return nil, inventory.Refusal("network %s has ipv4.address = %q, which the provider has not set. Restore its earlier value",
			a.Name, have.Config["ipv4.address"]).Err
	}

	link := cmp.Or(segmentOf(have).Link, &Link{})
	a.Plain = link.Plain
	addressed := Addressed{Name: a.Name, Gateway: a.Subnet.Gateway(), Addressing: Addressing{Link: link}}
	return &AppBridge{ForApps: a, Addressed: addressed, UsedBy: have.UsedBy, config: have.Config}, nil
}

// ChooseSubnet returns the subnet for a new bridge. It returns inventory.ErrRefused if that is taken, or if the project allows no bridge.
func (a ForApps) ChooseSubnet(ctx context.Context, server Incus) (addresses.Subnet, error) {
	project, err := server.GetProject(ctx, a.Project)
	if err != nil {
		return a.Subnet, err
	}
	if hasOwnNetworks(*project) {
		return a.Subnet, inventory.Refusal("project %s has features.networks, so Incus allows no bridge in it. Use a project without that feature",
			a.Project).Err
	}

	n := Network{Project: a.Project, Owner: app.NetworkOwner(a.Name)}
	known, _ := readRoster(ctx, server, a.Project) // it only saves requests
	used, err := n.readUses(ctx, server, known)
	if err != nil {
		return a.Subnet, fmt.Errorf("could not find a subnet: %w", err)
	}
	used = slices.DeleteFunc(used, func(u use) bool { return u.by == "network "+a.Name || u.by == "network "+a.Former }) // they make way

	if !a.Subnet.IsValid() {
		gateway, err := n.free(used)
		return addresses.Subnet{Prefix: gateway.Masked()}, err
	}
	if err := used.conflict(a.Subnet.Prefix); err != nil {
		return a.Subnet, inventory.Refusal("%s. Choose another subnet, or remove the argument to get a free one", err).Err
	}
	return a.Subnet, nil
}

// Create creates the bridge. It needs the Lock, and that Read has returned nil.
func (a ForApps) Create(ctx context.Context, server Incus, nodes fleet.Fleet) (err error) {
	if err := a.Delete(ctx, server); err != nil { // what an interrupted creation has left
		return err
	}
	a.Subnet, err = a.ChooseSubnet(ctx, server)
	if err != nil {
		return err
	}
	config, err := a.configOn(ctx, server, nodes, &Link{})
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

// Changes returns the keys of a bridge that don't fit the nodes or the encryption.
func (a ForApps) Changes(ctx context.Context, server Incus, nodes fleet.Fleet, have AppBridge) (map[string]string, error) {
	a.Subnet = have.Subnet
	config, err := a.configOn(ctx, server, nodes, have.Addressed.Link)
	maps.DeleteFunc(config, func(key, value string) bool { return have.config[key] == value })
	return config, err
}

// linkMAC is the MAC address of each link. Instances remember it for all addresses on other nodes, and would need half a minute to learn another one.
const linkMAC = "02:68:6c:00:00:02"

// configOn returns the keys that the provider keeps up to date.
func (a ForApps) configOn(ctx context.Context, server Incus, nodes fleet.Fleet, had *Link) (map[string]string, error) {
	config := map[string]string{
		app.KeyFormat: app.FormatTag, app.KeyProject: a.Project, app.KeyNetwork: a.Name,
		"ipv4.address": a.Subnet.Gateway().String(), "ipv4.dhcp.ranges": addresses.Span(a.Subnet.Dynamic()),
		"ipv4.dhcp.expiry": "15m", // a node keeps the lease of an instance that has left it, and answers for its name
	}
	link := &Link{Address: a.Subnet.Gateway().Addr().Next(), MAC: linkMAC, Plain: a.Plain, Learns: true}

	if nodes.Mode == fleet.Cluster {
		if err := a.addTunnel(ctx, server, nodes, link, had); err != nil {
			return nil, err
		}
		config["raw.dnsmasq"] = fmt.Sprintf("server=/incus/%[1]s\nserver=//%[1]s", link.Address) // "//" stands for names without a dot
	}

	text, _ := json.Marshal(members{Addressing: Addressing{Link: link}}) // can't fail for strings and addresses
	config[keyMembers] = string(text)
	return config, nil
}

func (a ForApps) addTunnel(ctx context.Context, server Incus, nodes fleet.Fleet, link, had *Link) error {
	bridge := incus.Network{Name: a.Name, Config: map[string]string{"ipv4.address": a.Subnet.Gateway().String()}}
	used := slices.Concat([]netip.Addr{link.Address}, a.Subnet.Pool(), a.Subnet.Dynamic())
	for _, node := range nodes.Nodes {
		used = append(used, had.Nodes[node.Name].Own)
	}

	ends := &allocator{bridge: bridge, nodes: nodes, used: used}
	if had.Port == 0 {
		ends.ports, ends.err = readPorts(ctx, server, nil)
	}
	ends.addTunnel(link, had)
	return ends.err
}

// Delete deletes the bridge, if it exists. Call Read first.
func (a ForApps) Delete(ctx context.Context, server Incus) error {
	if err := server.DeleteNetwork(ctx, a.Name); err != nil && !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not delete network %s: %w", a.Name, err)
	}
	return nil
}
