//go:build lab

package acceptance_test

import (
	"os"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// TestLabCloudInit runs the example whose software is installed by cloud-init: no request fails during updates, and a failed installation is
// explained.
func TestLabCloudInit(t *testing.T) {
	text, err := os.ReadFile("../../../examples/cloud-init/main.tf")
	if err != nil {
		t.Fatal(err)
	}
	s := newStage(t)
	run := s.cli()
	image := s.Image(t, "debian/13/cloud")
	config := s.provider() + strings.NewReplacer(
		"203.0.113.7", s.listen, "images:debian/13/cloud", image,
		`healthy_deadline = "10m"`, `healthy_deadline = "10m", min_healthy_time = "1s", settle_time = "1s", drain_timeout = "5s"`,
	).Replace(firstBlocks.ReplaceAllString(string(text), ""))
	run.apply(config)
	run.settled()

	requests := load.Start(t.Context(), "http://"+s.listen+"/", 2)
	for _, update := range []struct{ old, new, strategy string }{
		{"hello", "changed", "in-place"},
		{"packages: [nginx]", "packages: [nginx]\n      runcmd: [service nginx restart]", "blue-green"},
	} {
		config = strings.Replace(config, update.old, update.new, 1)
		run.plans(config, update.strategy)
		run.apply("")
		run.settled()
	}
	said := run.fails(strings.Replace(config, "[nginx]", "[ngnix]", 1))
	for _, part := range []string{"Rolled back", "cloud-init failed", "ngnix"} {
		if !strings.Contains(said, part) {
			t.Errorf("the error of a failed installation lacks %q:\n%s", part, said)
		}
	}
	if result := requests.Stop(); result.Failed != 0 || result.Bodies["hello"] == 0 || result.Bodies["changed"] == 0 {
		t.Errorf("%s, answers %v", result, result.Bodies)
	}
	run.destroy()
	if err := s.has(); err != nil {
		t.Errorf("after the destroy: %v", err)
	}
}
