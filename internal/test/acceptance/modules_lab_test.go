//go:build lab

package acceptance_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// onServerTest is a test of the module that creates its stack.
const onServerTest = `run "on_a_server" {
  variables {
    folder = "tests/stacks"
    domain = "example.net"
  }

  assert {
    condition     = endswith(output.backends["wiki"], ":80")
    error_message = "The backend must have the port of nginx."
  }
}
`

// TestOfficialModuleOfStacks runs `terraform test` with the module's own test, which mocks the provider, and with one that doesn't.
func TestOfficialModuleOfStacks(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.w.Env = append(run.w.Env, "HOMELABOPS_ADDRESS=unix://"+s.Socket(), "HOMELABOPS_PROJECT="+s.project)
	if err := os.CopyFS(run.w.Dir, os.DirFS("../../../examples/modules/stacks")); err != nil {
		t.Fatal(err)
	}
	run.file("tests/server.tftest.hcl", onServerTest)

	out, err := run.w.Run(t.Context(), "test", "-no-color")
	outputHas(t, run.expect(0, out, err), "2 passed, 0 failed")
	if err := s.has(); err != nil {
		t.Error(err)
	}
}

// TestSmokeModuleOfAppsWithMocks runs the module's own tests, which ask no server.
func TestSmokeModuleOfAppsWithMocks(t *testing.T) {
	run := newStage(t).cli()
	if err := os.CopyFS(run.w.Dir, os.DirFS("../../../examples/modules/stateful-app")); err != nil {
		t.Fatal(err)
	}

	out, err := run.w.Run(t.Context(), "test", "-no-color")
	outputHas(t, run.expect(0, out, err), "5 passed, 0 failed")
}

const shopOnACluster = `
data "homelabops_nodes" "all" {}

resource "homelabops_network" "site" { name = "hl-site" }

module "shop" {
  source = "./module"

  name              = "shop"
  image             = "example/shop:%s"
  port              = 8080
  health_path       = "/health"
  domain            = "shop.localhost"
  database_image    = "postgres:%s"
  database_password = "s3cret"

  replicas         = 2
  restore_database = false

  network     = homelabops_network.site.name
  proxy_nodes = data.homelabops_nodes.all.names
}
`

// TestOfficialModuleOnACluster updates the module's application under load, with the default settings. Its clients use the ports of all nodes.
func TestOfficialModuleOnACluster(t *testing.T) {
	t.Parallel()
	s := newOrdinaryScene(t)
	config := func(shop, postgres string) string {
		return s.block() + fmt.Sprintf(shopOnACluster, shop, postgres)
	}

	run := &cli{t: t, w: s.w}
	s.do(os.CopyFS(filepath.Join(s.w.Dir, "module"), os.DirFS("../../../examples/modules/stateful-app")))
	run.write(config("1.0.0", "17.6"))
	out, err := s.w.Run(t.Context(), "get", "-no-color")
	run.expect(0, out, err)
	run.refuses(strings.Replace(config("1.0.0", "17.6"), "homelabops_network.site.name", "null", 1), "it can't reach upstream shop-db on another node")
	hasNoWarning(t, run.applies(config("1.0.0", "17.6")))
	outputHas(t, s.list("list", "^shop-proxy", "--columns", "L"), "m1 m2 m3")

	dialer := tls.Dialer{Config: &tls.Config{ServerName: "shop.localhost", InsecureSkipVerify: true}} // each Caddy signs its own certificate
	var turn atomic.Int64
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return dialer.DialContext(ctx, network, s.Members()[turn.Add(1)%3].IP().String()+":443")
	}
	run.settled()
	clients := load.StartFrom(t.Context(), dial, "http://shop.localhost/release", 2)
	for n, tag := range []string{"1.0.1", "1.0.2"} {
		run.write(config(tag, "17.6"))
		out, err = s.w.Plan(t.Context())
		shown := overridesWarning.ReplaceAllString(run.expect(2, out, err), "")
		t.Logf("the plan has %d lines:\n%s", strings.Count(shown, "\n"), shown)
		outputHas(t, shown, fmt.Sprintf(`"#%d: 1.0.%d → %s (patch), blue-green, no downtime; changed: image"`, n+2, n, tag))
		hasNoWarning(t, run.applies(config(tag, "17.6")))
	}
	hasNoWarning(t, run.rollsBack(config("1.0.3", "17.6"), failedMigration))
	run.refuses(config("1.0.2", "15.14"), "PostgreSQL 15 can't use the data of PostgreSQL 17")

	result := clients.Stop()
	t.Logf("%s, by release: %v", result, result.Bodies)
	if result.Failed > 0 || len(result.Bodies) != 3 {
		t.Error("want no failed request, and answers of three releases")
		t.Log(s.Exec(t, s.project, "shop-proxy-m1-g0", "/.launcher", "logs"))
	}
	run.write(config("1.0.2", "17.6"))
	run.settled()
	run.destroy()
}

// overridesWarning matches the warning about the provider's build, which users don't get.
var overridesWarning = regexp.MustCompile(`(?s)\s*Warning: Provider development overrides.*?releases\.\n`)

func hasNoWarning(t *testing.T, output string) {
	t.Helper()
	if _, warnings, found := strings.Cut(overridesWarning.ReplaceAllString(output, ""), "Warning: "); found {
		t.Errorf("a needless warning: %s", warnings)
	}
}
