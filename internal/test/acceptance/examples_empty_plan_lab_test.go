//go:build lab

package acceptance_test

import (
	"fmt"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// TestSmokePlanAfterAnApplyIsEmpty runs the real CLI with an in-memory Incus server.
func TestSmokePlanAfterAnApplyIsEmpty(t *testing.T) {
	t.Parallel()
	server := incustest.New()
	address := server.ServeUnix(t)
	built, err := builtProvider()
	if err != nil {
		t.Fatal(err)
	}
	run := &cli{t: t, w: built.In(t.TempDir())}
	for _, version := range []string{"1.0.0", "1.1.0"} {
		server.AddImage("web/"+version, version)
		run.apply(fmt.Sprintf(`
terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}

provider "homelabops" { address = %q }

locals { rollout = { min_healthy_time = "0s", settle_time = "0s" } }

resource "homelabops_app" "web" {
  name     = "web"
  type     = "generic-stateless"
  image    = "web/%s"
  replicas = 2
  health   = { exec = { command = ["true"] } }
  endpoint = { listen_address = "10.99.1.1", ports = [{ listen = 80 }] }
  rollout  = local.rollout
}

resource "homelabops_instance" "nas" {
  name    = "nas"
  image   = "web/%[2]s"
  network = "incusbr0"
  volumes = { data = { path = "/data" } }
  rollout = merge(local.rollout, { allow_downtime = true, discard = ["/"] })
}

output "strategies" { value = [homelabops_app.web.rollout_plan.strategy, homelabops_instance.nas.rollout_plan.strategy] }
`, address, version))
		run.refreshed = false
		run.settled()
	}
}
