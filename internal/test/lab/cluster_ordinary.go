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

// LANInterface is the interface with which each member is on the LAN. This machine is a client and the DHCP server there.
const LANInterface = "eth0"

// OrdinaryCluster is a PrivateCluster as `incus admin init` makes it. Each member has its own copy of a NAT bridge, which this machine can't reach.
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

// LANAddress returns an unused address in the /24 of the LAN, outside its DHCP range. n is from 0 to 50.
func (c *Cluster) LANAddress(n byte) netip.Addr { return c.record.Subnet.address(0, 200+n) }

// PowerOff is Cut and Crash for some members at once. After Crash alone, a member's kernel still refuses connections, which clients notice sooner
// than silence.
func (c *Cluster) PowerOff(ctx context.Context, names ...string) error {
	var pids []string
	for _, name := range names {
		own, err := c.Incus(ctx, "list", "location="+name, "status=running", "--columns", "p", "--format", "csv")
		if err != nil {
			return err
		}
		pids = append(pids, strings.Fields(own)...)
	}
	for _, name := range names {
		if err := c.Cut(ctx, name); err != nil {
			return err
		}
	}

	// The open connections of a killed container keep its network alive for minutes, and that would answer in place of its successor.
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

// PowerOn starts a member's daemon. Unlike Start, it doesn't wait, because the daemon isn't ready before most members run.
func (c *Cluster) PowerOn(ctx context.Context, name string) error {
	return c.onMember(name, func(m Member) error { return errors.Join(m.heal(ctx), m.Server.spawn()) })
}

// Scrap deletes a member that the test has removed from the cluster.
func (c *Cluster) Scrap(ctx context.Context, name string) error {
	return c.onMember(name, func(m Member) error { return c.deleteMember(ctx, m) })
}
