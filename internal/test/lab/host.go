//go:build linux

package lab

import (
	"context"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// This file gives tests access to the emulated server: a complete Debian with its own kernel and Incus, which tools/with-host runs in an
// emulator. Unlike the ordinary lab, it has ZFS and LVM pools, and tests can shut it down or cut its power.

// envHost is the environment variable with the path of tools/host/server, the script that controls the emulated server. tools/with-host sets it.
const envHost = "HOMELABOPS_HOST"

// The names of the emulated server's storage pools and of its OVN network. tools/host/configure creates them.
const (
	HostZFS     = "default"
	HostLVM     = "thin"
	HostOverlay = "overlay" // 10.83.64.0/24; its uplink is the lab's bridge, and tests can't reach its instances directly
)

// Host is a Lab whose Incus runs on the emulated server. The server has one slow CPU, so tests that use it must not run in parallel.
type Host struct{ *Lab }

// AttachHost returns the emulated server, with the ZFS pool as the default. It fails the test unless the test runs inside tools/with-host.
func AttachHost(t testing.TB) Host {
	t.Helper()
	if os.Getenv(envHost) == "" {
		t.Fatal("this test needs the emulated server: run it with `make test-host` or tools/with-host")
	}
	return Host{Attach(t)}
}

// OnPool returns a copy of h whose new projects use the given pool, HostZFS or HostLVM, by default.
func (h Host) OnPool(pool string) Host {
	changed := *h.Lab
	changed.record.Pool, changed.record.PoolDriver = pool, map[string]string{HostZFS: "zfs", HostLVM: "lvm"}[pool]
	return Host{&changed}
}

// OverlayAddress returns the i-th listen address for a network forward or load balancer on an OVN network, and adds a route so that tests can
// connect to it. i must be between 0 and 250. After the test, any forward or load balancer with this address on HostOverlay is deleted.
func (h Host) OverlayAddress(t testing.TB, i byte) netip.Addr {
	t.Helper()
	address := h.record.Subnet.address(48, i+1)
	remove := func() {
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		for _, kind := range []string{"forward", "load-balancer"} {
			if _, err := h.Incus(ctx, "network", kind, "delete", HostOverlay, address.String()); err != nil && !strings.Contains(err.Error(), "not found") {
				t.Errorf("delete the test's %s: %v", kind, err)
			}
		}
	}
	remove() // a test that was killed may have left one behind
	t.Cleanup(remove)

	// The route is necessary because OVN 25.03 answers ARP requests only for listen addresses in the uplink's subnet.
	h.Shell(t, "ip route replace "+address.String()+" via $(incus network get "+HostOverlay+" volatile.network.ipv4.address)")
	return address
}

// Shell runs a shell command as root on the server, and returns its output.
func (h Host) Shell(t testing.TB, command string) string {
	t.Helper()
	return h.runServerScript(t, "run", command)
}

// ShutDown shuts the server down cleanly. Call Boot next.
func (h Host) ShutDown(t testing.TB) {
	t.Helper()
	h.runServerScript(t, "shutdown")
}

// CutPower kills the emulator. The server loses its memory, and writes that it has not flushed. Call Boot next.
func (h Host) CutPower(t testing.TB) {
	t.Helper()
	h.runServerScript(t, "cut")
}

// Boot starts the server, and waits until Incus has started its instances.
func (h Host) Boot(t testing.TB) {
	t.Helper()
	began := time.Now()
	h.runServerScript(t, "boot")
	t.Logf("the server booted in %.0f s", time.Since(began).Seconds())
}

// BecomeCluster turns the server into a cluster whose only node is m1. Incus can't undo that, so the server is reset to new disks after the
// test.
func (h Host) BecomeCluster(t testing.TB) {
	t.Helper()
	t.Cleanup(func() { h.runServerScript(t, "reset") })
	h.Shell(t, "incus config set core.https_address="+h.record.Address+" && incus cluster enable m1")
}

// runServerScript runs tools/host/server and returns its output. It fails the test on an error.
func (h Host) runServerScript(t testing.TB, arguments ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
	defer cancel()

	command := exec.CommandContext(ctx, os.Getenv(envHost), arguments...)
	var errorOutput strings.Builder
	command.Stderr, command.WaitDelay = &errorOutput, time.Second
	output, err := command.Output()
	if err != nil {
		t.Fatalf("emulated server: %s: %v: %s", strings.Join(arguments, " "), err, errorOutput.String())
	}
	return strings.TrimSpace(string(output))
}
