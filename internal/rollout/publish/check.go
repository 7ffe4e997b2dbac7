package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Check returns the reasons why instances can't publish ports. It only reads, so it can't find the ports of the server's processes; see
// Publisher.Try. before is the App as it is now; its Forwards are the endpoints that the apply deletes.
func Check(ctx context.Context, client Incus, before inventory.App, subjects []Backend, ports []app.Published) ([]inventory.Problem, error) {
	s := newServer(client)
	var all []inventory.Problem
	for _, to := range subjects {
		for _, p := range ports {
			bindings, err := s.bindings(ctx, to, p)
			if err == nil && !publishes(before, to.Node, p) {
				err = s.checkFree(ctx, to, p, bindings, before.Forwards)
			}
			problem := inventory.Problem{Err: cannotPublish(p, err), Missing: errors.Is(err, incus.ErrNotFound)}
			if taken := (takenError{}); errors.As(err, &taken) {
				problem.Holder = taken.app
			} else if err != nil && !problem.Missing && !errors.As(err, new(refusal)) {
				return nil, err
			}
			if err != nil {
				all = append(all, problem)
			}
		}
	}
	return all, nil
}

// CheckEndpoint returns a problem if a new endpoint is on an address of the server, where an instance already publishes its port.
func CheckEndpoint(ctx context.Context, client Incus, before inventory.App, e app.Endpoint) ([]inventory.Problem, error) {
	s := newServer(client)
	address, _ := netip.ParseAddr(app.CanonicalAddress(e.ListenAddress))
	for _, port := range e.Ports {
		has := func(f inventory.Forward) bool {
			return f.ListenAddress == address.String() && slices.Contains(f.Ports, port)
		}
		if slices.ContainsFunc(before.Forwards, has) {
			continue
		}
		p, taken := app.Published{Address: address, Protocol: port.Protocol, Listen: port.Listen, Count: 1}, takenError{}
		if err := s.checkInstances(ctx, Backend{App: before.Name}, []app.Published{p}, inventory.IsPortDevice); !errors.As(err, &taken) {
			if err != nil {
				return nil, err
			}
			continue
		}
		if local, _, err := s.has(ctx, "", address); err != nil || local {
			return []inventory.Problem{{Holder: taken.app, Err: fmt.Errorf("the endpoint can't listen on port %d of %s: %w", port.Listen, address, taken)}}, err
		}
	}
	return nil, nil
}

func cannotPublish(p app.Published, err error) error {
	return fmt.Errorf("the port %q can't be published: %w", p, err)
}

// publishes reports whether the App already has a port on a node, or on any if node is empty.
func publishes(a inventory.App, node string, p app.Published) bool {
	return slices.ContainsFunc(a.Instances(), func(i *inventory.Instance) bool {
		return (node == "" || i.Node == node) && i.HasPorts() && slices.Contains(app.PortsOf(i.Config), p)
	})
}

// takenError means that another instance has a port.
type takenError struct {
	by  string
	app string // set if it is an App of the same project
}

func (takenError) Is(target error) bool { return target == inventory.ErrRefused }

func (e takenError) Error() string {
	return e.by + " has it. Choose another port, or free this one first"
}

// checkFree returns an error if Incus knows of another use of a port.
func (s *server) checkFree(ctx context.Context, to Backend, p app.Published, bindings []app.Published, former []inventory.Forward) error {
	info, err := s.GetServer(ctx)
	if err != nil {
		return err
	}
	if key := serverKeyOf(info, p); key != "" {
		return refuse("Incus itself listens there (%s). Choose another port", key)
	}
	if p.Wildcard() && p.Has("tcp", 22) && !canProbe(p, to.VM) {
		return refuse("it would take over SSH on all addresses, and the provider can't check whether the server uses that port. " +
			"Choose another, or name one address")
	}
	if info.Environment.ServerClustered && to.Node == "" {
		return nil // the apply checks again when the node is known
	}
	if !p.Wildcard() && !p.Address.IsLoopback() {
		// Incus hides some interfaces, and then the probe of the apply decides.
		if local, known, err := s.has(ctx, to.Node, p.Address); err != nil || (known && !local) {
			return cmp.Or(err, refuse("%s is not an address of %s. Choose one of its addresses, or leave the address out", p.Address, nodeText(info, to.Node)))
		}
	}
	if err := s.checkInstances(ctx, to, bindings, func(string, map[string]string) bool { return true }); err != nil {
		return err
	}
	return s.checkForwards(ctx, info, to.Node, bindings, former)
}

func nodeText(info *incus.Server, node string) string {
	if info.Environment.ServerClustered {
		return "node " + node
	}
	return "the server"
}

// has reports whether a node has an address. known is false if Incus shows only the addresses of managed bridges.
func (s *server) has(ctx context.Context, node string, address netip.Addr) (local, known bool, err error) {
	addresses, err := s.addressesOf(ctx, node)
	for _, a := range addresses {
		local, known = local || a.Address == address, known || !a.Managed
	}
	return local, known, err
}

// serverKeyOf returns the setting that makes Incus listen on a port; empty for none.
func serverKeyOf(info *incus.Server, p app.Published) string {
	defaults := map[string]int{
		"core.https_address": 8443, "cluster.https_address": 8443, "core.metrics_address": 9100, "core.debug_address": 8080,
		"core.storage_buckets_address": 9000, "core.bgp_address": 179, "core.dns_address": 53,
	}
	for _, key := range slices.Sorted(maps.Keys(defaults)) {
		value, _ := info.Config[key].(string)
		used := app.Published{Protocol: "tcp", Listen: defaults[key], Count: 1}
		host, port, err := net.SplitHostPort(value)
		if err != nil {
			host = strings.Trim(value, "[]")
		} else if port != "" {
			used.Listen, _ = strconv.Atoi(port)
		}
		if address, _ := netip.ParseAddr(host); !address.IsUnspecified() {
			used.Address = address
		}
		if key == "core.dns_address" {
			used.Protocol = p.Protocol
		}
		if value != "" && used.Overlaps(p) {
			return key
		}
	}
	return ""
}

// checkInstances returns a takenError if an instance of the node has one of the ports, in a device for which counts is true.
func (s *server) checkInstances(ctx context.Context, to Backend, bindings []app.Published, counts func(string, map[string]string) bool) error {
	instances, err := s.GetInstancesOfAllProjects(ctx)
	if err != nil {
		return fmt.Errorf("could not list the ports of other instances: %w", err)
	}
	for _, other := range instances {
		owner, near := other.Config[app.KeyApp], other.Project == cmp.Or(s.Project(), "default")
		if (near && owner == to.App) || (to.Node != "" && other.Location != "none" && other.Location != "" && other.Location != to.Node) {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(other.ExpandedDevices)) {
			device := other.ExpandedDevices[name]
			if !counts(name, device) || !overlap(app.Listeners(device), bindings) {
				continue
			}
			taken := takenError{by: fmt.Sprintf("device %q of instance %s", name, other.Name)}
			if inventory.IsPortDevice(name, device) {
				taken.by = fmt.Sprintf("App %q", owner)
			}
			if near {
				taken.app = owner
			} else {
				taken.by += fmt.Sprintf(" in project %q", other.Project)
			}
			return taken
		}
	}
	return nil
}

// checkForwards returns a refusal if a network forward is in the way.
func (s *server) checkForwards(ctx context.Context, info *incus.Server, node string, bindings []app.Published, former []inventory.Forward) error {
	networks, err := s.GetNetworkNames(ctx)
	if err != nil {
		return fmt.Errorf("could not list the networks: %w", err)
	}
	for _, network := range networks {
		forwards, err := s.forwardsOfBridge(ctx, network)
		if err != nil && !errors.Is(err, incus.ErrNotFound) && !errors.Is(err, incus.ErrForbidden) {
			return fmt.Errorf("could not list the forwards of network %s: %w", network, err)
		}
		for _, f := range forwards {
			if info.Environment.ServerClustered && f.Location != node {
				continue
			}
			address, _ := netip.ParseAddr(f.ListenAddress)
			if slices.ContainsFunc(bindings, func(b app.Published) bool { return b.Address == address }) {
				return refuse("network %s has a forward on %s, and Incus allows no other ports on such an address. Use the argument endpoint",
					network, address)
			}
			if !overlap(forwarded(f, former), bindings) {
				continue
			}
			if local, _, err := s.has(ctx, node, address); err != nil || local {
				return cmp.Or(err, refuse("the forward of network %s on %s has it. Choose another port, or free this one first", network, address))
			}
		}
	}
	return nil
}

// forwardsOfBridge returns nothing for another kind of network, and for one that is hidden from a restricted client.
func (s *server) forwardsOfBridge(ctx context.Context, name string) ([]incus.NetworkForward, error) {
	if !strings.HasPrefix(name, app.BridgePrefix) { // Incus reads a network far more slowly than its forwards
		network, err := s.GetNetwork(ctx, name)
		if err != nil || !network.Managed || network.Type != "bridge" || len(network.Config) == 0 {
			return nil, err
		}
	}
	return s.GetNetworkForwards(ctx, name)
}

// forwarded returns the ports that a network forward takes, except those of former endpoints.
func forwarded(f incus.NetworkForward, former []inventory.Forward) []app.Published {
	ports := slices.DeleteFunc(slices.Clone(f.Ports), func(port incus.NetworkForwardPort) bool {
		same := func(own app.Port) bool {
			return own.Protocol == port.Protocol && strconv.Itoa(own.Listen) == port.ListenPort
		}
		return slices.ContainsFunc(former, func(e inventory.Forward) bool {
			return e.ListenAddress == f.ListenAddress && slices.ContainsFunc(e.Ports, same)
		})
	})
	if f.Config["target_address"] != "" {
		ports = []incus.NetworkForwardPort{{Protocol: "tcp", ListenPort: "1-65535"}, {Protocol: "udp", ListenPort: "1-65535"}}
	}
	var all []app.Published
	for _, port := range ports {
		listen := port.Protocol + ":" + net.JoinHostPort(f.ListenAddress, strings.ReplaceAll(port.ListenPort, " ", ""))
		all = append(all, app.Listeners(map[string]string{"type": "proxy", "listen": listen})...)
	}
	return all
}
