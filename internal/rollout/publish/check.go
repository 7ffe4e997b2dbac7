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

// This file checks, without changing anything, whether ports can be published. It looks for conflicts with the listeners of Incus itself, with the
// proxy devices of other instances, and with network forwards.
//
// A Backend is the instance that is to receive the traffic. The bindings of a port are its copies for each host address that needs a proxy device. An
// endpoint (inventory.Forward) is the set of ports that one App has on an Incus network forward (incus.NetworkForward).

// Check returns the reasons why the backends can't publish ports. It only reads, so it can't detect ports that the host's processes use. The
// apply tests those. before is the App's current state. Its endpoints in before.Forwards don't count as conflicts, because
// the apply deletes them.
func Check(ctx context.Context, client Incus, before inventory.App, backends []Backend, ports []app.Published) ([]inventory.Problem, error) {
	s := newServer(client)
	var all []inventory.Problem
	for _, backend := range backends {
		for _, p := range ports {
			bindings, err := s.bindings(ctx, backend, p)
			if err == nil && !alreadyPublishes(before, backend.Node, p) {
				err = s.checkFree(ctx, backend, p, bindings, before.Forwards)
			}

			// Conflicts, refusals and missing networks are problems of the configuration. Any other error means that the check has failed.
			problem := inventory.Problem{Err: cannotPublish(p, err), Missing: errors.Is(err, incus.ErrNotFound)}
			if taken := (takenError{}); errors.As(err, &taken) {
				problem.Holder = taken.holderApp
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

// CheckEndpoint returns a problem if a new port of an endpoint is on an address of the host, and another App already publishes that port.
func CheckEndpoint(ctx context.Context, client Incus, before inventory.App, e app.Endpoint) ([]inventory.Problem, error) {
	s := newServer(client)
	address, _ := netip.ParseAddr(app.CanonicalAddress(e.ListenAddress))
	for _, port := range e.Ports {
		hasPort := func(f inventory.Forward) bool {
			return f.ListenAddress == address.String() && slices.Contains(f.Ports, port)
		}
		if slices.ContainsFunc(before.Forwards, hasPort) {
			continue
		}

		p, taken := app.Published{Address: address, Protocol: port.Protocol, Listen: port.Listen, Count: 1}, takenError{}
		err := s.checkInstances(ctx, Backend{App: before.Name}, []app.Published{p}, inventory.IsPortDevice)
		if err == nil {
			continue
		}
		if !errors.As(err, &taken) {
			return nil, err
		}

		// Another App publishes the port. That is a conflict only if the endpoint's address belongs to the host.
		const noNode = "" // only a standalone server is checked
		if local, _, err := s.hasAddress(ctx, noNode, address); err != nil || local {
			conflict := fmt.Errorf("the endpoint can't listen on port %d of %s: %w", port.Listen, address, taken)
			return []inventory.Problem{{Holder: taken.holderApp, Err: conflict}}, err
		}
	}
	return nil, nil
}

func cannotPublish(p app.Published, err error) error {
	return fmt.Errorf("the port %q can't be published: %w", p, err)
}

// alreadyPublishes reports whether the App already publishes p on a node, or on any node if node is empty.
func alreadyPublishes(a inventory.App, node string, p app.Published) bool {
	return slices.ContainsFunc(a.Instances(), func(i *inventory.Instance) bool {
		return (node == "" || i.Node == node) && i.HasPorts() && slices.Contains(app.PortsOf(i.Config), p)
	})
}

// takenError means that another instance has a port.
type takenError struct {
	holderText string // describes the App or device that has the port
	holderApp  string // the name of the App, if it is in the same project
}

func (takenError) Is(target error) bool { return target == inventory.ErrRefused }

func (e takenError) Error() string {
	return e.holderText + " has it. Choose another port, or free this one first"
}

// checkFree returns an error if p can't be used according to what Incus knows: the port is in use, or its address is not on the host.
// removedEndpoints are the App's endpoints that the apply deletes.
func (s *server) checkFree(ctx context.Context, backend Backend, p app.Published, bindings []app.Published, removedEndpoints []inventory.Forward) error {
	info, err := s.GetServer(ctx)
	if err != nil {
		return err
	}

	if key := conflictingServerKey(info, p); key != "" {
		return refuse("Incus itself listens there (%s). Choose another port", key)
	}
	// A NAT device would silently take the port from the server's SSH daemon, unless the apply can first test that the port is free.
	const sshPort = 22
	if p.IsWildcard() && p.Has("tcp", sshPort) && !canProbe(p, backend.VM) {
		return refuse("it would take over SSH on all addresses, and the provider can't check whether the server uses that port. " +
			"Choose another, or name one address")
	}

	if info.Environment.ServerClustered && backend.Node == "" {
		return nil // the apply checks again when the node is known
	}
	if !p.IsWildcard() && !p.Address.IsLoopback() {
		// If Incus hides the host's interfaces from this client, a wrong address is detected only during the apply.
		if local, known, err := s.hasAddress(ctx, backend.Node, p.Address); err != nil || (known && !local) {
			return cmp.Or(err, refuse("%s is not an address of %s. Choose one of its addresses, or leave the address out",
				p.Address, nodeText(info, backend.Node)))
		}
	}

	if err := s.checkInstances(ctx, backend, bindings, anyDevice); err != nil {
		return err
	}
	return s.checkForwards(ctx, info, backend.Node, bindings, removedEndpoints)
}

func nodeText(info *incus.Server, node string) string {
	if info.Environment.ServerClustered {
		return "node " + node
	}
	return "the server"
}

// hasAddress reports whether an address is local to a node. known is false if Incus shows only the addresses of managed bridges, so that the node
// may have the address even though local is false.
func (s *server) hasAddress(ctx context.Context, node string, address netip.Addr) (local, known bool, err error) {
	addresses, err := s.addressesOf(ctx, node)
	for _, a := range addresses {
		local, known = local || a.Address == address, known || !a.Managed
	}
	return local, known, err
}

// conflictingServerKey returns the key of the server setting that makes Incus itself listen on p, or "" if there is none.
func conflictingServerKey(info *incus.Server, p app.Published) string {
	defaultPorts := map[string]int{
		"core.https_address": 8443, "cluster.https_address": 8443, "core.metrics_address": 9100, "core.debug_address": 8080,
		"core.storage_buckets_address": 9000, "core.bgp_address": 179, "core.dns_address": 53,
	}

	for _, key := range slices.Sorted(maps.Keys(defaultPorts)) {
		value, _ := info.Config[key].(string)
		used := app.Published{Protocol: "tcp", Listen: defaultPorts[key], Count: 1}
		host, port, err := net.SplitHostPort(value)
		if err != nil { // the value has no port, so the default applies
			host = strings.Trim(value, "[]")
		} else if port != "" {
			used.Listen, _ = strconv.Atoi(port)
		}
		if address, _ := netip.ParseAddr(host); !address.IsUnspecified() {
			used.Address = address
		}
		if key == "core.dns_address" {
			used.Protocol = p.Protocol // DNS uses both TCP and UDP
		}
		if value != "" && used.Overlaps(p) {
			return key
		}
	}
	return ""
}

// checkInstances returns a takenError if an instance of another App, or of no App, listens on one of the bindings on the backend's node. It
// considers only the devices for which include returns true.
func (s *server) checkInstances(ctx context.Context, backend Backend, bindings []app.Published, include func(string, map[string]string) bool) error {
	instances, err := s.GetInstancesOfAllProjects(ctx)
	if err != nil {
		return fmt.Errorf("could not list the ports of other instances: %w", err)
	}

	for _, other := range instances {
		owner, sameProject := other.Config[app.KeyApp], other.Project == cmp.Or(s.Project(), "default")
		isOwn := sameProject && owner == backend.App
		isInCluster := other.Location != "none" && other.Location != ""
		onOtherNode := backend.Node != "" && isInCluster && other.Location != backend.Node
		if isOwn || onOtherNode {
			continue
		}

		for _, name := range slices.Sorted(maps.Keys(other.ExpandedDevices)) {
			device := other.ExpandedDevices[name]
			if !include(name, device) || !overlap(app.Listeners(device), bindings) {
				continue
			}
			taken := takenError{holderText: fmt.Sprintf("device %q of instance %s", name, other.Name)}
			if inventory.IsPortDevice(name, device) {
				taken.holderText = fmt.Sprintf("App %q", owner)
			}
			if sameProject {
				taken.holderApp = owner
			} else {
				taken.holderText += fmt.Sprintf(" in project %q", other.Project)
			}
			return taken
		}
	}
	return nil
}

// checkForwards returns a refusal if a network forward conflicts with one of the bindings.
func (s *server) checkForwards(ctx context.Context, info *incus.Server, node string, bindings []app.Published, removedEndpoints []inventory.Forward) error {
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
			if !overlap(forwardedPorts(f, removedEndpoints), bindings) {
				continue
			}
			// The overlap is with a binding on all addresses of the host, so it matters only if the forward is on one of those.
			if local, _, err := s.hasAddress(ctx, node, address); err != nil || local {
				return cmp.Or(err, refuse("the forward of network %s on %s has it. Choose another port, or free this one first", network, address))
			}
		}
	}
	return nil
}

// forwardsOfBridge returns the forwards of a managed bridge. It returns nothing for other kinds of network, and for a network whose configuration is
// hidden from a restricted client.
func (s *server) forwardsOfBridge(ctx context.Context, name string) ([]incus.NetworkForward, error) {
	// Incus reads a network far more slowly than its forwards, so skip that for the provider's own bridges, whose type is known.
	if !strings.HasPrefix(name, app.BridgePrefix) {
		network, err := s.GetNetwork(ctx, name)
		if err != nil || !network.Managed || network.Type != "bridge" || len(network.Config) == 0 {
			return nil, err
		}
	}
	return s.GetNetworkForwards(ctx, name)
}

// forwardedPorts returns the ports that a network forward occupies, except those of removedEndpoints.
func forwardedPorts(f incus.NetworkForward, removedEndpoints []inventory.Forward) []app.Published {
	ports := slices.DeleteFunc(slices.Clone(f.Ports), func(port incus.NetworkForwardPort) bool {
		same := func(own app.Port) bool {
			return own.Protocol == port.Protocol && strconv.Itoa(own.Listen) == port.ListenPort
		}
		return slices.ContainsFunc(removedEndpoints, func(e inventory.Forward) bool {
			return e.ListenAddress == f.ListenAddress && slices.ContainsFunc(e.Ports, same)
		})
	})
	if f.Config["target_address"] != "" { // a default target gets all ports
		ports = []incus.NetworkForwardPort{{Protocol: "tcp", ListenPort: "1-65535"}, {Protocol: "udp", ListenPort: "1-65535"}}
	}

	var all []app.Published
	for _, port := range ports {
		listen := port.Protocol + ":" + net.JoinHostPort(f.ListenAddress, strings.ReplaceAll(port.ListenPort, " ", ""))
		all = append(all, app.Listeners(map[string]string{"type": "proxy", "listen": listen})...)
	}
	return all
}
