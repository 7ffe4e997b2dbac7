//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// firstBlocks matches the terraform and provider blocks of an example.
var firstBlocks = regexp.MustCompile(`(?ms)^terraform \{\n.*?^\}\n|^provider "homelabops" \{.*?\}\n`)

// exampleUpdates lists updates of examples, and the strategy that each plan must show. It covers all strategies except
// drain, which TestLabKubernetesExamples covers.
var exampleUpdates = map[string]struct{ old, new, strategy string }{
	"agent":               {"agent/1.0.0", "agent/1.1.0", "blue-green"},
	"alloy":               {`level = "info"`, `level = "warn"`, "in-place"},
	"caddy":               {"hello", "changed", "in-place"},
	"etcd":                {"etcd:v3.7.5", "etcd:v3.7.6", "quorum"},
	"generic-stateful":    {"server:1.34.3", "server:1.35.0", "recreate"},
	"generic-stateless":   {"v1.10.3", "v1.10.4", "blue-green"},
	"haproxy":             {"haproxy:3.0.11", "haproxy:3.0.12", "blue-green"},
	"homelabops_instance": {"web/1.0.0", "web/1.1.0", "recreate"},
	"nginx":               {"nginx:1.28.0", "nginx:1.28.1", "blue-green"},
	"postgres":            {"replicas = 2", "replicas = 2\n  environment = { TZ = \"UTC\" }", "switchover"},
	"prometheus":          {"prometheus:v3.5.0", "prometheus:v3.5.1", "recreate"},
	"static-site":         {"Handbook", "Manual", "in-place"},
	"web-app":             {"server:1.34.3", "server:1.35.0", "recreate"},
}

// exampleImages replaces images that the user must provide, and images from servers that the lab doesn't have.
var exampleImages = map[string][]string{
	"agent":               {"var.image", `"agent/1.0.0"`, "type        = string", `default = ""`},
	"postgres":            {"var.image", `"postgres/trixie"`, "type        = string", `default = ""`},
	"homelabops_instance": {"images:debian/13", "web/1.0.0"},
}

// The examples are split among three tests, which run at the same time.
var (
	quickExample    = regexp.MustCompile(`apps/(generic-|nginx)|homelabops_instance|data-sources/|functions/`)
	clusterExamples = []string{"etcd", "galera", "postgres"}
)

func TestSmokeExamples(t *testing.T) { runExamples(t, quickExample.MatchString) }

func TestLabExamplesOfClusters(t *testing.T) {
	chosen := sample.Of(t, 1, clusterExamples)
	runExamples(t, func(file string) bool { return slices.Contains(chosen, filepath.Base(filepath.Dir(file))) })
}

func TestLabOtherExamples(t *testing.T) {
	runExamples(t, func(file string) bool {
		return !quickExample.MatchString(file) && !slices.Contains(clusterExamples, filepath.Base(filepath.Dir(file)))
	})
}

// runExamples creates, updates and destroys examples with the real CLI. All plans in between must be empty.
func runExamples(t *testing.T, chosen func(file string) bool) {
	t.Parallel()
	for _, pattern := range []string{"apps/*/main.tf", "resources/*/resource.tf", "data-sources/*/data-source.tf", "functions/*/function.tf"} {
		examples, err := filepath.Glob("../../../examples/" + pattern)
		if err != nil || len(examples) == 0 {
			t.Fatalf("no example matches %s: %v", pattern, err)
		}
		for _, example := range examples {
			name := filepath.Base(filepath.Dir(example))
			// See TestOfficialComposeFolder, TestOfficialBackupSurvivesTheServer, TestOfficialMonitorReportsADayOfTroubles and
			// TestOfficialDockerSocketOnACluster.
			needsIncus7 := slices.Contains([]string{"homelabops_stack", "homelabops_backup", "homelabops_monitor", "homelabops_docker_socket"}, name)
			if !chosen(example) || needsIncus7 || strings.HasPrefix(name, "k8s-") { // see TestLabKubernetesExamples
				continue
			}
			t.Run(name, func(t *testing.T) {
				text, err := os.ReadFile(example)
				if err != nil {
					t.Fatal(err)
				}
				config := firstBlocks.ReplaceAllString(string(text), "")
				config = strings.NewReplacer(exampleImages[name]...).Replace(config)
				update, updated := exampleUpdates[name]
				s := newStage(t)
				run := s.cli()
				// Replace the listen address with an address that is routed to this machine.
				config = s.provider() + strings.ReplaceAll(config, "203.0.113.7", s.listen)
				config = strings.ReplaceAll(config, `"8080:80"`, `"127.0.0.1:`+freePort(t)+`:80"`) // on Incus 6.0, others need a static address
				run.file("override.tf", quickRollouts(config))
				run.apply(s.withImages(config))
				run.settled()
				if updated {
					run.plans(s.withImages(strings.ReplaceAll(config, update.old, update.new)), update.strategy)
					out, err := run.w.Apply(t.Context())
					if text := run.expect(0, out, err); name == "etcd" && strings.Contains(text, "Connections cut off") {
						t.Errorf("the drain timed out, although etcd has no clients:\n%s", text)
					}
					run.settled()
				}
				run.destroy()
				if err := s.has(); err != nil {
					t.Errorf("after the destroy: %v", err)
				}
			})
		}
	}
}

var (
	workloadBlock   = regexp.MustCompile(`(?ms)^(resource "homelabops_(?:app|instance)" "\w+") \{.*?^\}`)
	discardArgument = regexp.MustCompile(`discard = \[.*?\]`)
)

// quickRollouts returns an override file that shortens the health gates of a configuration. TestOfficialReadme has the default gates.
func quickRollouts(config string) (override string) {
	for _, block := range workloadBlock.FindAllStringSubmatch(config, -1) {
		override += fmt.Sprintf("%s { rollout = { min_healthy_time = \"1s\", settle_time = \"1s\", allow_downtime = %t, %s } }\n",
			block[1], strings.Contains(block[0], "allow_downtime = true"), discardArgument.FindString(block[0]))
	}
	return override
}

var labImage = regexp.MustCompile(`"((?:web|nginx|caddy|haproxy|agent|alloy-standin|prometheus|notes|vaultwarden|etcd|galera|postgres)/[^/"]+)"`)

// systemImages replaces the container images in the examples with the lab's system images of the same software.
var systemImages = strings.NewReplacer(
	"caddy:2.10", "caddy/trixie",
	"grafana/alloy:v1.10.0", "alloy-standin/1.0.0",
	"haproxy:3.0.11", "haproxy/bookworm", "haproxy:3.0.12", "haproxy/trixie",
	"mariadb:10.11.18", "galera/bookworm",
	"nginx:1.28.0", "nginx/bookworm", "nginx:1.28.1", "nginx/trixie",
	"prom/prometheus:v3.5.0", "prometheus/bookworm", "prom/prometheus:v3.5.1", "prometheus/trixie",
	"vaultwarden/server:1.34.3", "vaultwarden/1.34.3", "vaultwarden/server:1.35.0", "vaultwarden/1.35.0",
	"traefik/whoami:v1.10.3", "web/1.0.0", "traefik/whoami:v1.10.4", "web/1.1.0",
	"quay.io/coreos/etcd:v3.7.5", "etcd/trixie", "quay.io/coreos/etcd:v3.7.6", "etcd/forky",
)

// withImages imports the lab images that config uses, and rewrites their names in config to include the software version: "etcd/trixie"
// becomes "etcd/3.5.16". If Incus doesn't support container images, withImages substitutes system images of the same software.
func (s *stage) withImages(config string) string {
	s.t.Helper()
	if !strings.Contains(s.incus("info"), "instance_oci") {
		config = systemImages.Replace(config)
	}
	return labImage.ReplaceAllStringFunc(config, func(quoted string) string {
		alias := s.Image(s.t, strings.Trim(quoted, `"`))
		images, err := s.Images(s.t.Context())
		if err != nil {
			s.t.Fatal(err)
		}
		for _, image := range images {
			if slices.Contains(image.Aliases, alias) {
				name, _, _ := strings.Cut(alias, "/")
				return fmt.Sprintf("%q", name+"/"+image.Properties["version"])
			}
		}
		s.t.Fatalf("the lab has no image %s", alias)
		return ""
	})
}

// cli is a directory in which a test runs the real CLI. Its methods fail the test if the CLI exits with an unexpected code.
type cli struct {
	t *testing.T
	w *terraform.Workspace

	refreshed bool // see settled
}

// cli returns a new directory for the CLI. If the test fails, all resources in its state are destroyed.
func (s *stage) cli() *cli {
	s.t.Helper()
	built, err := builtProvider()
	if err != nil {
		s.t.Fatal(err)
	}
	c := &cli{t: s.t, w: built.In(s.t.TempDir())}
	s.t.Cleanup(func() {
		if s.t.Failed() {
			_, _ = c.w.Destroy(context.Background())
		}
	})
	return c
}

func (c *cli) expect(code int, out terraform.Output, err error) string {
	c.t.Helper()
	if err != nil || out.Code != code {
		c.t.Fatalf("exit code %d, want %d (%v)\n%s", out.Code, code, err, out.Text)
	}
	return out.Text
}

func (c *cli) write(config string) {
	c.t.Helper()
	if err := c.w.Write("main.tf", config); err != nil {
		c.t.Fatal(err)
	}
}

// apply applies config. If config is empty, it applies the configuration that is already in the directory.
func (c *cli) apply(config string) {
	c.t.Helper()
	if config != "" {
		c.write(config)
	}
	out, err := c.w.Apply(c.t.Context())
	c.expect(0, out, err)
}

// fails applies a configuration that must fail, and returns the output.
func (c *cli) fails(config string) string {
	c.t.Helper()
	c.write(config)
	out, err := c.w.Apply(c.t.Context())
	return c.expect(1, out, err)
}

// plans checks that the plan of a configuration has the given strategy.
func (c *cli) plans(config, strategy string) {
	c.t.Helper()
	c.write(config)
	out, err := c.w.Plan(c.t.Context(), "-out=plan")
	c.expect(2, out, err)
	text, err := c.w.Command(c.t.Context(), "show", "-json", "plan").Output()
	if err != nil {
		c.t.Fatal(err)
	}
	if !strings.Contains(string(text), `"strategy":"`+strategy+`"`) {
		c.t.Errorf("the plan does not have the strategy %s:\n%s", strategy, out.Text)
	}
}

// settled expects an empty plan. Its first call also tries -refresh-only.
func (c *cli) settled() {
	c.t.Helper()
	out, err := c.w.Plan(c.t.Context())
	c.expect(0, out, err)
	if !c.refreshed {
		c.refreshed = true
		out, err = c.w.Plan(c.t.Context(), "-refresh-only")
		// Terraform 1.11 stores the two sensitive arguments of a monitor in a random order, and exits with 2 for that.
		if onlyOrder := strings.Contains(out.Text, "homelabops_monitor") && strings.Contains(out.Text, "No changes."); !onlyOrder {
			if out.Code == 2 {
				c.logPrivateDrift()
			}
			c.expect(0, out, err)
		}
	}
}

func (c *cli) destroy() {
	c.t.Helper()
	out, err := c.w.Destroy(c.t.Context())
	c.expect(0, out, err)
}
