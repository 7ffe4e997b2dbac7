//go:build lab

package acceptance_test

import (
	_ "embed"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab"
)

//go:embed testdata/vm-images.sh
var vmImages string

func TestOnHostVirtualMachine(t *testing.T) {
	h := lab.AttachHost(t)
	h.Shell(t, vmImages)
	s := newStageOn(t, h.Lab)
	run := s.cli()
	config := func(version, deadline string) string {
		return s.nas("vm/"+version, `type = "virtual-machine"`, `config = { "security.secureboot" = "false" }`, `limits = { memory = "512MiB" }`,
			`rollout = { min_healthy_time = "2s", healthy_deadline = "`+deadline+`", settle_time = "2s" }`)
	}
	runs := func(version string) {
		t.Helper()
		if got := s.shows("nas", "cat /etc/version"); got != version {
			t.Fatalf("the virtual machine has version %q, want %s", got, version)
		}
		if err := s.has("nas"); err != nil {
			t.Fatal(err)
		}
	}
	for _, version := range []string{"1.0.0", "1.1.0"} {
		if out := run.applies(config(version, "10m")); strings.Contains(out, "Warning: Boot not confirmed") || strings.Contains(out, "Instance killed") {
			t.Errorf("want a confirmed boot and a clean stop:\n%s", out)
		}
		runs(version)
	}
	out := run.fails(config("2.0.0-unbootable", "2m")) // longer than the wait for the agent of a first instance
	says(t, out, "Rolled back")
	says(t, out, "the image may not have booted")
	runs("1.1.0")
	run.write(config("1.1.0", "10m"))
	run.settled()
	run.destroy()
}
