// Package nftables notices that the firewall of a node has lost the rules of Incus, and brings them back. That happens after
// `nft flush ruleset`, with which Debian's default nftables.conf begins. Stacks are then no longer isolated, and bridges have no NAT.
//
// Incus has no request that reads its rules. So the launcher, which runs on the server beside each instance that has clients, lists them in
// a log; see launcher.ChainsFile. One such instance speaks for its whole node.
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

// LogFolder is the argument with which a hook of LXC tells the launcher where to list the chains.
const LogFolder = `"${LXC_CONSOLE_LOGPATH%/*}"`

// Incus is the part of the client that Find needs.
type Incus interface {
	Project() string
	GetServer(ctx context.Context) (*incus.Server, error)
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
	GetInstanceLog(ctx context.Context, name, file string) (string, error)
}

// Loss is a bridge or a published port whose rules a node lacks.
type Loss struct {
	Node  string // empty on a standalone server
	Owner string // the stack, App or network whose apply repairs it; empty for a bridge of the user

	// Either Bridge or the other two are set.
	Bridge           *incus.Network
	Instance, Device string
}

// Losses are in the order of the instances.
type Losses []Loss

// Of returns the losses that the apply of an owner repairs.
func (all Losses) Of(owner string) Losses {
	return slices.DeleteFunc(slices.Clone(all), func(l Loss) bool { return l.Owner != owner })
}

// OfBridges leaves out the ports.
func (all Losses) OfBridges() Losses {
	return slices.DeleteFunc(slices.Clone(all), func(l Loss) bool { return l.Bridge == nil })
}

// Find returns the rules that the instances and their bridges lack. It knows nothing of a node on which no instance lists the chains.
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

// maxAsked limits the requests for one node.
const maxAsked = 3

// readChains first asks the instance that has started last, whose list is the least likely to be outdated.
func readChains(ctx context.Context, server Incus, instances []incus.Instance) (chains []string, isKnown bool, err error) {
	reporters := slices.DeleteFunc(slices.Clone(instances), func(raw incus.Instance) bool {
		return !raw.Running() || !strings.Contains(raw.Config[renderer.SignalKey], LogFolder)
	})
	if len(reporters) == 0 {
		return nil, false, nil
	}
	info, err := server.GetServer(ctx)
	if err != nil || info.Environment.Firewall != "nftables" {
		return nil, false, err
	}

	slices.SortFunc(reporters, func(a, b incus.Instance) int { return b.LastUsedAt.Compare(a.LastUsedAt) })
	for _, raw := range reporters[:min(len(reporters), maxAsked)] {
		text, err := server.GetInstanceLog(ctx, raw.Name, launcher.ChainsFile)
		if !errors.Is(err, incus.ErrNotFound) { // it may have only just started
			return strings.Fields(text), err == nil, err
		}
	}
	return nil, false, nil
}

func nodeOf(raw incus.Instance) string {
	if raw.Location == "none" {
		return ""
	}
	return raw.Location
}

func lostPorts(project string, instances []incus.Instance, chains []string) (all Losses) {
	prefix := launcher.PortChain
	if project != "default" {
		prefix += project + "_"
	}

	for _, raw := range instances {
		owner := cmp.Or(app.OwnerOf(raw.Config), raw.Config[app.KeyLinkOf], raw.Config[app.KeyApp])
		for _, name := range slices.Sorted(maps.Keys(raw.Devices)) {
			usesNAT := raw.Devices[name]["type"] == "proxy" && app.IsTrue(raw.Devices[name]["nat"])
			if usesNAT && raw.Running() && !slices.Contains(chains, prefix+raw.Name+"."+name) {
				all = append(all, Loss{Node: nodeOf(raw), Owner: owner, Instance: raw.Name, Device: name})
			}
		}
	}
	return all
}

func lostBridges(ctx context.Context, server Incus, instances []incus.Instance, chains []string) (all Losses, err error) {
	suspects := map[string]bool{}
	for _, raw := range instances {
		for _, device := range raw.ExpandedDevices {
			if name := device["network"]; name != "" && !slices.Contains(chains, launcher.BridgeChain+name) {
				suspects[name] = true
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(suspects)) {
		network, err := server.GetNetwork(ctx, name)
		if err != nil {
			return nil, err
		}
		if hasRules(*network) {
			all = append(all, Loss{Node: nodeOf(instances[0]), Owner: ownerOf(*network), Bridge: network})
		}
	}
	return all, nil
}

// hasRules reports whether Incus gives a network the chain launcher.BridgeChain.
func hasRules(network incus.Network) bool {
	address := network.Config["ipv4.address"]
	return network.Type == "bridge" && address != "" && address != "none" && app.IsTrue(cmp.Or(network.Config[firewallKey], "true"))
}

func ownerOf(network incus.Network) string {
	if network.Config[app.KeyNetwork] != "" {
		return app.NetworkOwner(network.Name)
	}
	return app.OwnerOf(network.Config)
}
