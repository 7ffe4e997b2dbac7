// Package network manages the networks that groups of Apps join: a bridge with its own names and firewall, or an OVN overlay.
package network

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// Incus is the part of Incus's API that the package uses.
type Incus interface {
	inventory.Lister
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
	GetNetworks(ctx context.Context) ([]incus.Network, error)
	CreateNetwork(ctx context.Context, name, kind string, config map[string]string) error
	PatchNetwork(ctx context.Context, name string, config map[string]string) error
	DeleteNetwork(ctx context.Context, name string) error
	GetNetworkACL(ctx context.Context, name string) (*incus.NetworkACL, string, error)
	CreateNetworkACL(ctx context.Context, acl incus.NetworkACL) error
	UpdateNetworkACL(ctx context.Context, acl incus.NetworkACL, etag string) error
	DeleteNetworkACL(ctx context.Context, name string) error
}

// Network is named after the group that owns it. Any group can use it; see app.OwnerOf.
type Network struct {
	Project, Owner string
	Uplink         string // of an overlay; empty for a bridge
}

func (n Network) hash() [sha256.Size]byte { return sha256.Sum256([]byte(n.Project + "/" + n.Owner)) }

// Name returns the name of the network and of its ACL. Projects usually share their networks, and Linux allows 15 characters.
func (n Network) Name() string {
	return fmt.Sprintf("%s-%.3x", strings.TrimRight(n.Owner[:min(len(n.Owner), 8)], "-"), n.hash())
}

// Subnet returns the subnet of an overlay. Its router hides it, so it only has to differ from what the services connect to.
func (n Network) Subnet() netip.Prefix { return n.subnet(0) }

func (n Network) subnet(try byte) netip.Prefix {
	sum := n.hash()
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 192 + sum[3]%32, sum[4] + try, 1}), 24)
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

// check returns an error unless a network or an ACL belongs to the stack.
func (n Network) check(kind string, config map[string]string) error {
	if app.OwnerOf(config) != n.Owner || config[app.KeyProject] != n.Project {
		return fmt.Errorf("%w: the %s %s doesn't belong to the stack. Rename it, or choose another name for the stack", inventory.ErrExists, kind, n.Name())
	}
	return app.CheckFormatTag(kind+" "+n.Name(), config)
}

// In a cluster, a network has one of these statuses if its creation was interrupted or has failed on a node.
const (
	pending = "Pending"
	errored = "Errored"
)

// Get returns the network, or nil if it doesn't exist.
func (n Network) Get(ctx context.Context, server Incus) (*incus.Network, error) {
	have, err := server.GetNetwork(ctx, n.Name())
	if errors.Is(err, incus.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("could not read network %s: %w", n.Name(), err)
	}
	if have.Status == pending && len(have.Config) == 0 { // it can't have tags yet
		return have, nil
	}
	return have, n.check("network", have.Config)
}

// config returns the keys that the provider keeps up to date. names has the instance for each name of a user. The names of other
// users stay as the network has them.
func (n Network) config(have *incus.Network, list inventory.Project, user string, names map[string]string) map[string]string {
	if n.Uplink != "" {
		return map[string]string{} // OVN has no aliases, so the instances get them in /etc/hosts
	}
	var lines []string
	for _, raw := range n.ofOthers(list, user) {
		for line := range strings.SplitSeq(cmp.Or(have, &incus.Network{}).Config["raw.dnsmasq"], "\n") {
			if strings.HasSuffix(line, ","+raw.Name+".incus") {
				lines = append(lines, line)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if name != names[name] {
			lines = append(lines, fmt.Sprintf("cname=%[1]s,%[1]s.incus,%[2]s.incus", name, names[name]))
		}
	}
	slices.SortFunc(lines, func(a, b string) int { return cmp.Compare(strings.Split(a, ",")[0], strings.Split(b, ",")[0]) })
	return map[string]string{
		"raw.dnsmasq": strings.Join(lines, "\n"), "ipv4.dhcp.expiry": "8760h", // the firewall has the addresses, so they must outlast a long shutdown
		"security.acls": n.Name(), "security.acls.default.ingress.action": "reject", "security.acls.default.egress.action": "allow",
	}
}

func differs(have, want map[string]string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(want)), func(key string) bool { return have[key] != want[key] })
}

// attached reports whether an instance has a device on the network.
func (n Network) attached(raw incus.Instance) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(raw.ExpandedDevices)), func(device map[string]string) bool { return device["network"] == n.Name() })
}

// ofOthers returns the instances of the other groups that use the network.
func (n Network) ofOthers(list inventory.Project, user string) []incus.Instance {
	return list.Where(func(raw incus.Instance) bool {
		return n.attached(raw) && !slices.Contains([]string{"", user}, app.OwnerOf(raw.Config))
	})
}

// Join creates the network if it is missing, makes the names of a user resolve, and updates the firewall for the instances as they are now.
func (n Network) Join(ctx context.Context, server Incus, user string, names map[string]string) error {
	list, err := inventory.ReadProject(ctx, server, inventory.AllStates)
	if err != nil {
		return err
	}
	have, err := n.Get(ctx, server)
	if err == nil && have != nil && (have.Status == pending || have.Status == errored) {
		have, err = nil, n.delete(ctx, server)
	}
	if err != nil {
		return err
	}
	config := n.config(have, list, user, names)
	if n.Uplink == "" {
		if err := n.provideACL(ctx, server); err != nil {
			return err
		}
	}
	switch {
	case have == nil:
		err = n.create(ctx, server, config)
	case have.Config["network"] != n.Uplink:
		return fmt.Errorf("%w: network %s has the uplink %q. To change uplink, destroy the stack first", inventory.ErrRefused, n.Name(), have.Config["network"])
	case differs(have.Config, config):
		err = server.PatchNetwork(ctx, n.Name(), config)
	}
	if err != nil {
		return fmt.Errorf("could not set up network %s: %w", n.Name(), err)
	}
	return firewall{n, server, list}.update(ctx, slices.Clone)
}

func (n Network) create(ctx context.Context, server Incus, config map[string]string) error {
	maps.Copy(config, n.tags())
	config["ipv4.address"], config["ipv4.nat"], config["ipv6.address"] = "auto", "true", "none"
	all, err := server.GetNetworks(ctx)
	if err != nil {
		return err
	}
	user := func(subnet netip.Prefix) int {
		return slices.IndexFunc(all, func(other incus.Network) bool {
			used, err := netip.ParsePrefix(other.Config["ipv4.address"])
			return err == nil && used.Overlaps(subnet) && (n.Uplink == "" || other.Type != "ovn")
		})
	}
	if n.Uplink != "" {
		if other := user(n.Subnet()); other >= 0 {
			return fmt.Errorf("network %s already uses the subnet %s. Choose another name for the stack", all[other].Name, n.Subnet().Masked())
		}
		config["network"], config["ipv4.address"] = n.Uplink, n.Subnet().String()
		return server.CreateNetwork(ctx, n.Name(), "ovn", config)
	}
	err = server.CreateNetwork(ctx, n.Name(), "bridge", config)
	if err == nil || !strings.Contains(err.Error(), "unused IPv4 subnet") {
		return err
	}
	// Incus finds no subnet if the server has a route to all of 10.0.0.0/8, or if a gateway answers for each address.
	for try := range 256 {
		if subnet := n.subnet(byte(try)); user(subnet) < 0 {
			config["ipv4.address"] = subnet.String()
			return server.CreateNetwork(ctx, n.Name(), "bridge", config)
		}
	}
	return err
}

// Leave removes the names of a user that has no instances left. The last user deletes the network.
func (n Network) Leave(ctx context.Context, server Incus, user string) error {
	list, err := inventory.ReadProject(ctx, server, inventory.NoStates)
	switch {
	case err != nil:
		return err
	case len(n.ofOthers(list, user)) > 0:
		return n.Join(ctx, server, user, nil)
	}
	return n.delete(ctx, server)
}

// delete deletes the network and its ACL. It succeeds if they are gone.
func (n Network) delete(ctx context.Context, server Incus) error {
	have, err := n.Get(ctx, server)
	if err == nil && have != nil {
		err = server.DeleteNetwork(ctx, n.Name())
	}
	if err == nil {
		var acl *incus.NetworkACL
		if acl, _, err = server.GetNetworkACL(ctx, n.Name()); err == nil && n.check("ACL", acl.Config) == nil {
			err = server.DeleteNetworkACL(ctx, n.Name())
		}
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) && !errors.Is(err, inventory.ErrExists) {
		return fmt.Errorf("could not delete network %s: %w", n.Name(), err)
	}
	return nil
}
