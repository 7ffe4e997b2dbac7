// Package nftables detects that a node's firewall has lost the rules that Incus installed, and restores them. The rules are lost after `nft flush
// ruleset`, which is the first command in Debian's default nftables.conf. Stacks are then no longer isolated, and bridges have no NAT.
//
// The Incus API can't list these rules. Instead, the provider's launcher, which runs on the host alongside each service and each instance with clients,
// writes the names of the nftables chains to one of the instance's log files; see launcher.ChainsFile. One such instance is enough to check its whole node.
package nftables

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// LogFolder is the argument with which an LXC hook tells the launcher in which directory to write the list of chains. The hook is part of the
// instance's raw.lxc config key, so an instance reports the chains if that key contains LogFolder.
const LogFolder = `"${LXC_CONSOLE_LOGPATH%/*}"`

// Incus is the part of the client that Find needs.
type Incus interface {
	Project() string
	GetServer(ctx context.Context) (*incus.Server, error)
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
	GetInstanceLog(ctx context.Context, name, file string) (string, error)
}

// Loss is a bridge or a published port whose firewall rules are missing on a node.
type Loss struct {
	Node  string // empty on a standalone server
	Owner string // the stack, App or network whose apply repairs the loss; empty for a bridge that the provider doesn't manage

	// For a bridge, Bridge is set. For a published port, Instance and Device identify its proxy device.
	Bridge           *incus.Network
	Instance, Device string
}

// Losses is a list of losses, grouped by node.
type Losses []Loss

// Of returns the losses that an apply of the given owner repairs.
func (all Losses) Of(owner string) Losses {
	return slices.DeleteFunc(slices.Clone(all), func(l Loss) bool { return l.Owner != owner })
}

// OfBridges returns the losses of bridges, without those of published ports.
func (all Losses) OfBridges() Losses {
	return slices.DeleteFunc(slices.Clone(all), func(l Loss) bool { return l.Bridge == nil })
}

// Find returns the missing rules of the given instances and of their bridges. It skips nodes on which no instance reports the chains.
func Find(ctx context.Context, server Incus, instances []incus.Instance) (all Losses, err error) {
	byNode := map[string][]incus.Instance{}
	for _, raw := range instances {
		if raw.Config[app.KeyApp] != "" {
			byNode[raw.Location] = append(byNode[raw.Location], raw)
		}
	}

	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		chains, isKnown, err := readChains(ctx, server, byNode[node])
		if err != nil {
			return nil, err
		}
		if !isKnown {
			continue
		}

		bridges, err := lostBridges(ctx, server, byNode[node], chains)
		if err != nil {
			return nil, err
		}
		all = slices.Concat(all, lostPorts(server.Project(), byNode[node], chains), bridges)
	}
	return all, nil
}

// maxLogReads limits how many instances per node are asked for the list of chains.
const maxLogReads = 3

// readChains returns the names of the nftables chains on the node of the given instances. isKnown is false if no instance reports them. It tries the
// most recently started instance first, because that instance's list is the least likely to be outdated.
func readChains(ctx context.Context, server Incus, instances []incus.Instance) (chains []string, isKnown bool, err error) {
	reporters := slices.DeleteFunc(slices.Clone(instances), func(raw incus.Instance) bool {
		rawLXC := raw.Config[renderer.RawLXCKey]
		return !raw.Running() || !strings.Contains(rawLXC, LogFolder)
	})
	if len(reporters) == 0 {
		return nil, false, nil
	}
	info, err := server.GetServer(ctx)
	if err != nil || info.Environment.Firewall != "nftables" {
		return nil, false, err
	}

	slices.SortFunc(reporters, func(a, b incus.Instance) int { return b.LastUsedAt.Compare(a.LastUsedAt) })
	for _, raw := range reporters[:min(len(reporters), maxLogReads)] {
		text, err := server.GetInstanceLog(ctx, raw.Name, launcher.ChainsFile)
		if !errors.Is(err, incus.ErrNotFound) { // an instance that has only just started may not have the file yet
			return strings.Fields(text), err == nil, err
		}
	}
	return nil, false, nil
}

// nodeOf returns the node of an instance, or "" on a standalone server.
func nodeOf(raw incus.Instance) string {
	if raw.Location == "none" {
		return ""
	}
	return raw.Location
}

// lostPorts returns the NAT proxy devices of running instances whose chain is missing. Incus names such a chain after the project (unless it is the
// default project), the instance and the device.
func lostPorts(project string, instances []incus.Instance, chains []string) (all Losses) {
	prefix := launcher.PortChain
	if project != "default" {
		prefix += project + "_"
	}

	for _, raw := range instances {
		// The owner is the instance's stack, or the stack or network that it serves as a link (a DNS and tunnel container), or else its App.
		owner := cmp.Or(app.StackOf(raw.Config), raw.Config[app.KeyLinkOf], raw.Config[app.KeyApp])
		for _, name := range slices.Sorted(maps.Keys(raw.Devices)) {
			usesNAT := raw.Devices[name]["type"] == "proxy" && app.IsTrue(raw.Devices[name]["nat"])
			if usesNAT && raw.Running() && !slices.Contains(chains, prefix+raw.Name+"."+name) {
				all = append(all, Loss{Node: nodeOf(raw), Owner: owner, Instance: raw.Name, Device: name})
			}
		}
	}
	return all
}

// lostBridges returns the bridges whose chain is missing, among those that the instances of one node use.
func lostBridges(ctx context.Context, server Incus, instances []incus.Instance, chains []string) (all Losses, err error) {
	suspects := map[string]bool{}
	for _, raw := range instances {
		for _, device := range raw.ExpandedDevices {
			if name := app.NetworkOf(device); name != "" && !slices.Contains(chains, launcher.BridgeChain+name) {
				suspects[name] = true
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(suspects)) {
		network, err := server.GetNetwork(ctx, name)
		if err != nil {
			return nil, err
		}
		if shouldHaveChain(*network) {
			all = append(all, Loss{Node: nodeOf(instances[0]), Owner: ownerOf(*network), Bridge: network})
		}
	}
	return all, nil
}

// shouldHaveChain reports whether Incus creates the chain launcher.BridgeChain for a network.
func shouldHaveChain(network incus.Network) bool {
	address := network.Config["ipv4.address"]
	return network.Type == "bridge" && address != "" && address != "none" && app.IsTrue(cmp.Or(network.Config[firewallKey], "true"))
}

// ownerOf returns the homelabops_network or the stack that a bridge belongs to, or "" if the provider doesn't manage the bridge.
func ownerOf(network incus.Network) string {
	if network.Config[app.KeyNetwork] != "" {
		return app.NetworkOwner(network.Name)
	}
	return app.StackOf(network.Config)
}
