// Package network manages the networks of stacks: bridges with their own names and firewalls, or an OVN overlay. apps.go has the bridge of a
// homelabops_network.
//
// An instance has one network device, because Incus would choose any of several for NAT, and a resolver can't combine name servers. So the
// services that have the same Compose networks share a bridge. Two bridges with a network in common are peers: their firewalls admit each
// other, and their name servers know each other's names.
//
// A bridge lists its peers in its own stack. Those in other stacks it leaves to a hub (hub.go), so that it doesn't change when they come
// and go. An apply learns of other stacks from the roster (roster.go), because Incus is slow to read many bridges.
package network

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Incus is the part of Incus's API that the package uses.
type Incus interface {
	inventory.StateReader
	fleet.Incus
	GetProject(ctx context.Context, name string) (*incus.Project, error)
	GetHostAddresses(ctx context.Context, bridgePrefix string, except ...string) ([]incus.HostAddress, error)
	GetNetworkACLNames(ctx context.Context) ([]string, error)
	GetNetworkNames(ctx context.Context) ([]string, error)
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
	GetNetworks(ctx context.Context) ([]incus.Network, error)
	CreateNetwork(ctx context.Context, name, kind string, config map[string]string) error
	PatchNetwork(ctx context.Context, name string, config map[string]string) error
	DeleteNetwork(ctx context.Context, name string) error
	GetNetworkACL(ctx context.Context, name string) (*incus.NetworkACL, string, error)
	CreateNetworkACL(ctx context.Context, acl incus.NetworkACL) error
	UpdateNetworkACL(ctx context.Context, acl incus.NetworkACL, etag string) error
	DeleteNetworkACL(ctx context.Context, name string) error
	GetProfile(ctx context.Context, name string) (*incus.Profile, string, error)
	CreateProfile(ctx context.Context, profile incus.Profile) error
	UpdateProfile(ctx context.Context, name string, profile incus.Profile, etag string) error
	DeleteProfile(ctx context.Context, name string) error
}

// Network is a network of the group of Apps that owns it; see app.OwnerOf.
type Network struct {
	Project, Owner string
	Uplink         string // of an overlay; empty for a bridge
	Bridge
}

// On returns the network of the same owner for a bridge.
func (n Network) On(b Bridge) Network {
	n.Bridge = b
	return n
}

func (n Network) hash() [sha256.Size]byte {
	id := []byte(n.Project + "/" + n.Owner)
	if n.Bridge != (Bridge{}) {
		id = n.Gateway.AppendTo(fmt.Appendf(id, "/%d/%d/", n.Generation, n.Index))
	}
	return sha256.Sum256(id)
}

// Prefix begins the names of bridges, so that one rule of a firewall matches them all.
const Prefix = app.BridgePrefix

// Name returns the name of the network and of its ACL. Projects usually share their networks, and Linux allows 15 characters.
func (n Network) Name() string {
	name := n.Owner
	if n.Bridge != (Bridge{}) {
		name = Prefix + name
	}
	return fmt.Sprintf("%s-%.3x", strings.TrimRight(name[:min(len(name), 8)], "-"), n.hash())
}

// nameEnd matches the hash at the end of a Name.
var nameEnd = regexp.MustCompile(`-[0-9a-f]{6}$`)

// mayOwn judges a network or an ACL by its name, which has only the beginning of its stack's.
func (n Network) mayOwn(name string) bool {
	stem := func(name string) string { return nameEnd.ReplaceAllString(name, "") }
	return name == n.On(Bridge{}).Name() || stem(name) == stem(n.On(Bridge{Generation: 1}).Name())
}

// Subnet returns the subnet of an overlay. Its router hides it, so it only has to differ from what the services connect to.
func (n Network) Subnet() netip.Prefix {
	sum := n.hash()
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 192 + sum[3]%32, sum[4], 1}), 24)
}

// Addresses returns the address of each service on an overlay. An address depends on the other services only if two would get the same.
func (n Network) Addresses(services []string) map[string]string {
	all, taken := map[string]string{}, map[byte]bool{0: true, 1: true, 255: true}
	for _, name := range slices.Sorted(slices.Values(services)) {
		address := n.Subnet().Addr().As4()
		for address[3] = sha256.Sum256([]byte(name))[0]; taken[address[3]]; {
			address[3]++
		}
		all[name], taken[address[3]] = netip.AddrFrom4(address).String(), true
	}
	return all
}

func (n Network) tags() map[string]string {
	return map[string]string{app.KeyFormat: app.FormatTag, app.KeyProject: n.Project, app.KeyStack: n.Owner}
}

func (n Network) owns(config map[string]string) bool {
	return app.OwnerOf(config) == n.Owner && config[app.KeyProject] == n.Project
}

// check returns an error unless a network or an ACL belongs to the stack.
func (n Network) check(what string, config map[string]string) error {
	if !n.owns(config) {
		return fmt.Errorf("%w: the %s doesn't belong to the stack. Rename it, or choose another name for the stack", inventory.ErrExists, what)
	}
	return app.CheckFormatTag(what, config)
}

// incomplete reports whether the creation of a network in a cluster was interrupted, or has failed on a node.
func incomplete(have incus.Network) bool { return have.Status == "Pending" || have.Status == "Errored" }

// deleteIncomplete returns inventory.ErrExists if the network is not the stack's.
func (n Network) deleteIncomplete(ctx context.Context, server Incus, name string) error {
	have, err := server.GetNetwork(ctx, name)
	if errors.Is(err, incus.ErrNotFound) {
		return nil
	}
	if err == nil && (!incomplete(*have) || len(have.Config) > 0) { // a pending one can't have tags yet
		err = n.check("network "+name, have.Config)
	}
	if err != nil || !incomplete(*have) {
		return err
	}
	return server.DeleteNetwork(ctx, name)
}
