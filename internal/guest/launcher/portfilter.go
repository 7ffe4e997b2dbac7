//go:build linux

package main

import (
	"net/netip"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file closes the control ports of a cluster member; see launcher.PortFilter. The provider runs it inside a running container. At each start of the
// container, a hook runs it on the server, before the container's first process.

var controlPorts = nftChain{name: "control-ports", kind: "filter", hook: unix.NF_INET_LOCAL_IN, hasIPv6: true}

// filterPorts installs the rules. arguments are their text and, on the server, the ID of the container's process 1.
func filterPorts(arguments []string) error {
	rules, err := launcher.ParsePortRules(arguments[0])
	if err != nil {
		return err
	}
	if len(arguments) > 1 { // init has locked this goroutine to its thread, which alone changes its namespace
		namespace, err := os.Open(path.Join("/proc", arguments[1], "ns/net"))
		if err != nil {
			return err
		}
		defer namespace.Close()
		if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
	}
	return controlPorts.setRules(portFilterRules(rules)...)
}

// portFilterRules drop packets instead of rejecting them. A new client is admitted a moment after its start, and then only waits, instead of failing.
func portFilterRules(all launcher.PortRules) [][]byte {
	rules := [][]byte{slices.Concat(loadInputDevice, equals(nativeUint32(loopbackIndex)), accept)}
	for _, rule := range all {
		toPort := slices.Concat(loadDestinationPort, equals(portBytes(rule.Port)))
		for _, sender := range rule.Admits {
			rules = append(rules, slices.Concat(isFrom(sender), toPort, accept))
		}
		// A client that is admitted by its IPv4 address, but tries IPv6 first, should go on at once.
		if !slices.ContainsFunc(rule.Admits, netip.Addr.Is6) {
			rules = append(rules, slices.Concat(isIPv6, hasProtocol(unix.IPPROTO_TCP), toPort, rejectWithReset))
		}
		rules = append(rules, slices.Concat(hasProtocol(unix.IPPROTO_TCP), toPort, drop), slices.Concat(hasProtocol(unix.IPPROTO_UDP), toPort, drop))
	}
	return rules
}

func isFrom(sender netip.Addr) []byte {
	if sender.Is4() {
		return slices.Concat(isIPv4, loadSource, equals(sender.AsSlice()))
	}
	return slices.Concat(isIPv6, loadPayload(unix.NFT_PAYLOAD_NETWORK_HEADER, 8, 16), equals(sender.AsSlice()))
}
