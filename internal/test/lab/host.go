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

// envHost is the environment variable with the path of tools/host/server. tools/with-host sets it.
const envHost = "HOMELABOPS_HOST"

// The pools and the OVN network of the emulated server. See tools/host/configure.
const (
	HostZFS     = "default"
	HostLVM     = "thin"
	HostOverlay = "overlay" // 10.83.64.0/24; its uplink is the lab's bridge, and tests can't reach its instances directly
)

// Host is the emulated server as a lab: a whole Debian with its own kernel. It has one slow CPU, so its tests must not run in parallel.
type Host struct{ *Lab }

// AttachHost returns the emulated server, with ZFS as its pool. It fails the test outside tools/with-host.
func AttachHost(t testing.TB) Host {
	t.Helper()
	if os.Getenv(envHost) == "" {
		t.Fatal("this test needs the emulated server: run it with `make test-host` or tools/with-host")
	}
	return Host{Attach(t)}
}

// OnPool returns the server with another pool as the default of new projects.
func (h Host) OnPool(pool string) Host {
	changed := *h.Lab
	changed.record.Pool, changed.record.PoolDriver = pool, map[string]string{HostZFS: "zfs", HostLVM: "lvm"}[pool]
	return Host{&changed}
}

// OverlayAddress returns the i-th listen address for a forward or load balancer on an OVN network, from 0 to 250. Tests can connect to it.
// Its forward or load balancer on HostOverlay is deleted after the test.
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
	remove() // left by a killed test
	t.Cleanup(remove)
	// OVN 25.03 answers ARP only for listen addresses in the uplink's subnet.
	h.Shell(t, "ip route replace "+address.String()+" via $(incus network get "+HostOverlay+" volatile.network.ipv4.address)")
	return address
}

// Shell runs a shell command as root on the server, and returns its output.
func (h Host) Shell(t testing.TB, command string) string {
	t.Helper()
	return h.manage(t, "run", command)
}

// ShutDown shuts the server down cleanly. Call Boot next.
func (h Host) ShutDown(t testing.TB) {
	t.Helper()
	h.manage(t, "shutdown")
}

// CutPower kills the emulator. The server loses its memory, and writes that it has not flushed. Call Boot next.
func (h Host) CutPower(t testing.TB) {
	t.Helper()
	h.manage(t, "cut")
}

// Boot starts the server, and waits until Incus has started its instances.
func (h Host) Boot(t testing.TB) {
	t.Helper()
	began := time.Now()
	h.manage(t, "boot")
	t.Logf("the server booted in %.0f s", time.Since(began).Seconds())
}

// BecomeCluster makes the server a cluster whose only node is m1. Incus can't undo that, so the server gets new disks after the test.
func (h Host) BecomeCluster(t testing.TB) {
	t.Helper()
	t.Cleanup(func() { h.manage(t, "reset") })
	h.Shell(t, "incus config set core.https_address="+h.record.Address+" && incus cluster enable m1")
}

func (h Host) manage(t testing.TB, arguments ...string) string {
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
