//go:build linux

package lab

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
)

// ordinaryBridge is the bridge that `incus admin init` creates.
const ordinaryBridge = "incusbr0"

// LANInterface is the interface that connects each member to the simulated LAN. On that LAN, the test machine is both a client and the DHCP
// server.
const LANInterface = "eth0"

// OrdinaryCluster starts a PrivateCluster and reconfigures it with the defaults of `incus admin init`. Instead of one network that all instances
// share, each member has its own copy of a NAT bridge, which the test machine can't reach.
func OrdinaryCluster(t testing.TB) *Cluster {
	t.Helper()
	c := PrivateCluster(t)

	var commands [][]string
	for _, member := range c.Members() {
		commands = append(commands, []string{"network", "create", ordinaryBridge, "--target", member.Name})
	}
	gateway := netip.PrefixFrom(c.record.Subnet.address(48, 1), 24)
	commands = append(commands,
		[]string{"network", "create", ordinaryBridge, "ipv4.address=" + gateway.String(), "ipv4.nat=true", "ipv6.address=fd42:84::1/64", "ipv6.nat=true"},
		[]string{"profile", "device", "set", "default", "eth0", "network=" + ordinaryBridge},
		[]string{"network", "delete", clusterNetwork},
		[]string{"config", "unset", "cluster.offline_threshold"},
	)

	for _, command := range commands {
		if _, err := c.Incus(t.Context(), command...); err != nil {
			t.Fatal(err)
		}
	}
	c.lab.record.Bridge = ordinaryBridge
	return c
}

// LANAddress returns the n-th unused address in the LAN's /24, outside the DHCP range. n must be between 0 and 50.
func (c *Cluster) LANAddress(n byte) netip.Addr { return c.record.Subnet.address(0, 200+n) }

// PowerOff simulates a power failure of the named members: it disconnects all of them (Cut), and then kills their daemons and instances (Crash).
// Crash alone is less realistic, because the member's kernel still refuses connections, and clients notice that sooner than a host that doesn't
// respond.
func (c *Cluster) PowerOff(ctx context.Context, names ...string) error {
	var pids []string
	// Collect the PIDs of the running instances while the members are still reachable.
	for _, name := range names {
		output, err := c.Incus(ctx, "list", "location="+name, "status=running", "--columns", "p", "--format", "csv")
		if err != nil {
			return err
		}
		pids = append(pids, strings.Fields(output)...)
	}
	for _, name := range names {
		if err := c.Cut(ctx, name); err != nil {
			return err
		}
	}

	// Take down the interfaces of the running containers first. Open connections keep the network namespace of a killed container alive for
	// minutes, and it would respond in place of the container's replacement.
	for _, pid := range pids {
		if err := shell(ctx, "nsenter", "--net=/proc/"+pid+"/ns/net", "ip", "link", "set", "group", "default", "down"); err != nil {
			return err
		}
	}
	for _, name := range names {
		if err := c.Crash(name); err != nil {
			return err
		}
	}
	return nil
}

// PowerOn reconnects a member and starts its daemon. Unlike Start, it doesn't wait for the daemon, which only becomes ready once a majority of
// the members is running.
func (c *Cluster) PowerOn(ctx context.Context, name string) error {
	return c.onMember(name, func(m Member) error { return errors.Join(m.heal(ctx), m.Server.spawn()) })
}

// Scrap deletes the remains of a member that the test has already removed from the Incus cluster.
func (c *Cluster) Scrap(ctx context.Context, name string) error {
	return c.onMember(name, func(m Member) error { return c.deleteMember(ctx, m) })
}
