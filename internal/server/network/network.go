// Package network manages the Incus networks of stacks: either bridges, each with its own DNS names (dnsmasq) and firewall (an Incus ACL), or an OVN
// overlay. It also manages the bridge of a homelabops_network resource (apps.go).
//
// An instance has only one network device, because Incus would choose any of several for NAT, and a resolver can't combine name servers. Services
// that are on the same set of Compose networks therefore share one bridge. The package uses these terms:
//   - A member is a service on a bridge, and the layout of a stack lists all its members.
//   - Peers are bridges that have a Compose network in common. Their firewalls admit each other, and their name servers resolve each other's names.
//   - A hub holds the firewall rules and DNS names for peers in other stacks, so that a bridge doesn't change when those stacks come and go (hub.go).
//   - The roster is an index of the project's bridges, stored in a profile because Incus is slow to read many bridges (roster.go).
//   - A link is a small container on each node that answers DNS queries for replicas and tunnels packets to the other nodes (package link).
//   - A legacy bridge was last written by a release without hubs, and lists its peers in other stacks itself.
//   - An internal bridge can reach only its peers, like an internal Compose network. A sealed bridge, which sandboxes use, has no route out at all.
//   - Tags are the config keys in which the provider stores its own metadata on Incus objects. app.Format is the version of all stored data.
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

// Network identifies one Incus network of a stack. Owner is the name of the stack.
type Network struct {
	Project, Owner string
	Uplink         string // the uplink network of an OVN overlay; empty for a bridge
	Bridge
}

// ForBridge returns the Network for bridge b of the same stack.
func (n Network) ForBridge(b Bridge) Network {
	n.Bridge = b
	return n
}

// hash identifies the network. Its first three bytes end the network's name, and the next two choose its subnet.
func (n Network) hash() [sha256.Size]byte {
	id := []byte(n.Project + "/" + n.Owner)
	if n.Bridge != (Bridge{}) {
		id = n.Gateway.AppendTo(fmt.Appendf(id, "/%d/%d/", n.Generation, n.Index))
	}
	return sha256.Sum256(id)
}

// Prefix starts the name of every stack bridge, so that a single firewall rule can match them all.
const Prefix = app.BridgePrefix

// Name returns the name of the network and of its ACL. The name ends in a hash, because projects usually share one namespace for networks and Linux
// limits interface names to 15 characters.
func (n Network) Name() string {
	name := n.Owner
	if n.Bridge != (Bridge{}) { // the zero Bridge is an OVN overlay or the single bridge of an early release, whose names have no prefix
		name = Prefix + name
	}
	return fmt.Sprintf("%s-%.3x", strings.TrimRight(name[:min(len(name), 8)], "-"), n.hash())
}

// hashSuffix matches the hash at the end of a network's name.
var hashSuffix = regexp.MustCompile(`-[0-9a-f]{6}$`)

// hasOwnNamePattern reports whether a network or ACL with this name could belong to the stack. The name contains only the first characters of the stack's name,
// so the caller must still check the tags.
func (n Network) hasOwnNamePattern(name string) bool {
	stem := func(name string) string { return hashSuffix.ReplaceAllString(name, "") }
	anyBridge := Bridge{Generation: 1} // the names of all non-zero Bridges differ only in their hashes
	return name == n.ForBridge(Bridge{}).Name() || stem(name) == stem(n.ForBridge(anyBridge).Name())
}

// Subnet returns the subnet of an OVN overlay. The overlay's router hides this subnet from the outside, so it only has to differ from the subnets
// that the services connect to.
func (n Network) Subnet() netip.Prefix {
	sum := n.hash()
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 192 + sum[3]%32, sum[4], 1}), 24)
}

// Addresses returns the address of each service on an OVN overlay. The address is derived from the service's name, so adding or removing other
// services changes it only if two names collide.
func (n Network) Addresses(services []string) map[string]string {
	all, taken := map[string]string{}, map[byte]bool{0: true, 1: true, 255: true} // the network, gateway and broadcast addresses
	for _, name := range slices.Sorted(slices.Values(services)) {
		address := n.Subnet().Addr().As4()
		// The last byte starts at the hash of the name, and counts up to the next free value.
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

// owns reports whether the tags in config mark a network or ACL as the stack's.
func (n Network) owns(config map[string]string) bool {
	return app.StackOf(config) == n.Owner && config[app.KeyProject] == n.Project
}

// checkOwnership returns an error unless a network or ACL belongs to the stack and has a supported format. what names the object in the error.
func (n Network) checkOwnership(what string, config map[string]string) error {
	if !n.owns(config) {
		return fmt.Errorf("%w: the %s doesn't belong to the stack. Rename it, or choose another name for the stack", inventory.ErrExists, what)
	}
	return app.CheckFormatTag(what, config)
}

// isIncomplete reports whether the creation of a network in a cluster was interrupted or failed on a node.
func isIncomplete(current incus.Network) bool {
	return current.Status == "Pending" || current.Status == "Errored"
}

// deleteIncomplete deletes the named network if its creation did not finish. It returns inventory.ErrExists if the network is not the stack's.
func (n Network) deleteIncomplete(ctx context.Context, server Incus, name string) error {
	current, err := server.GetNetwork(ctx, name)
	if errors.Is(err, incus.ErrNotFound) {
		return nil
	}
	if err == nil && (!isIncomplete(*current) || len(current.Config) > 0) { // a pending network has no tags to check yet
		err = n.checkOwnership("network "+name, current.Config)
	}
	if err != nil || !isIncomplete(*current) {
		return err
	}
	return server.DeleteNetwork(ctx, name)
}
