//go:build lab

package labtest_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/machine"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// sh runs a command inside an instance and returns its output.
func (b *bench) sh(t *testing.T, instance, command string) string {
	t.Helper()
	result, err := b.client.ExecInstance(t.Context(), instance, incus.ExecPost{Command: []string{"sh", "-c", command}})
	if err != nil || result.ExitCode != 0 {
		t.Fatalf("%s in %s: exit code %d, %v: %s", command, instance, result.ExitCode, err, result.Stderr)
	}
	return strings.TrimSpace(string(result.Stdout))
}

func TestLabRecreateUpdateKeepsDataAndAddress(t *testing.T) {
	t.Parallel()
	l := lab.Attach(t)
	b := newBench(t, l, 1)
	b.desired.Endpoint = nil
	b.desired.Rollout.AllowDowntime = true
	b.desired.Rollout.Accepted.EarlyClients = true // a system image has no launcher that could hold back the clients of its address
	b.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data", Size: "64MiB", Discard: true}}
	address := l.StaticAddress(7).String()
	b.desired.App.Devices = map[string]map[string]string{
		"eth0": {"type": "nic", "network": l.Network(), "name": "eth0", "ipv4.address": address, "hwaddr": "10:66:6a:00:07:14"},
	}
	kind, _ := b.Types.Get("generic-stateless")
	if class, held := plan.ClassOf(kind, b.desired.App); class != app.ExclusiveHolder || len(held) != 3 {
		t.Fatalf("the class is %s because of %v, want an exclusive App because of its address, MAC address and volume", class, held)
	}
	if _, err := b.Apply(t.Context(), rollouttest.ToCreate(b.desired)); err != nil {
		t.Fatal(err)
	}
	b.sh(t, "web", "echo precious > /data/file && sync")

	// An upgrade must keep the data and the address.
	result, err := b.Apply(t.Context(), rollouttest.ToUpdate(b.to("1.1.0")))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("downtime of the recreated instance: %s", result.Downtime["0"].Round(time.Millisecond))
	if got := state(result.App); got != "web active 1.1.0 running" {
		t.Errorf("after the update: %s", got)
	}
	if i := result.App.Replicas["0"].Active; i.IPv4 != address {
		t.Errorf("the address is %s, want %s", i.IPv4, address)
	}
	if got := b.sh(t, "web", "cat /data/file"); got != "precious" {
		t.Errorf("the data is %q, want it unchanged", got)
	}

	// An unhealthy version and its data must be rolled back.
	bad := b.to("2.0.0-bad")
	bad.Rollout.HealthyDeadline = 8 * time.Second
	result, err = b.Apply(t.Context(), rollouttest.ToUpdate(bad))
	if !errors.Is(err, rollout.ErrRolledBack) || !failedGate(err, status500) {
		t.Errorf("want a rollback because of status 500, got: %v", err)
	}
	if got := state(result.App); got != "web active 1.1.0 running" {
		t.Errorf("after the failed update: %s", got)
	}
	if i := result.App.Replicas["0"].Active; i.IPv4 != address {
		t.Errorf("the address is %s, want %s", i.IPv4, address)
	}
	if got := b.sh(t, "web", "cat /data/file"); got != "precious" {
		t.Errorf("the data is %q, want it unchanged", got)
	}
	snapshots, err := b.client.GetStoragePoolVolumeSnapshots(t.Context(), l.Pool(), "web-0-data")
	if err != nil || len(snapshots) != 1 || !strings.HasPrefix(snapshots[0].Name, "web-failed-") {
		t.Errorf("the remaining snapshots are %v (%v), want only that of the failed version", snapshots, err)
	}
	if removed, err := b.Destroy(t.Context(), "web", inventory.App{}); err != nil || len(removed.Warnings) > 0 {
		t.Errorf("the destroy ended with %v and the warnings %v, want neither", err, removed.Warnings)
	}
	if _, _, err := b.client.GetStoragePoolVolume(t.Context(), l.Pool(), "web-0-data"); !errors.Is(err, incus.ErrNotFound) {
		t.Errorf("the volume still exists after the destroy (%v)", err)
	}
}

// machine turns the bench's App into a homelabops_instance, which has a fixed name.
func (b *bench) machine(t *testing.T) {
	t.Helper()
	types, err := renderer.NewRegistry(machine.Renderer{})
	if err != nil {
		t.Fatal(err)
	}
	b.Types = types
	b.desired.FixedName, b.desired.Endpoint = true, nil
	b.desired.Rollout.Accepted.Discard = []string{"/"}
	b.desired.App.Name, b.desired.App.Type = "nas", machine.TypeName
}
