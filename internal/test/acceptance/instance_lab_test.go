//go:build lab

package acceptance_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-testing/helper/resource"
	"github.com/hashicorp/terraform-plugin-testing/knownvalue"
	"github.com/hashicorp/terraform-plugin-testing/plancheck"
	"github.com/hashicorp/terraform-plugin-testing/statecheck"
	"github.com/hashicorp/terraform-plugin-testing/terraform"
	"github.com/hashicorp/terraform-plugin-testing/tfjsonpath"

	terraformcli "github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

const theMachine = "homelabops_instance.nas"

// nas returns a homelabops_instance.
func (s *stage) nas(image string, arguments ...string) string {
	return s.provider() + fmt.Sprintf(`
resource "homelabops_instance" "nas" {
  name  = "nas"
  image = %q
  %s
}
`, image, strings.Join(arguments, "\n  "))
}

const (
	probedMachine = `health  = { http = { port = 8080 }, interval = "250ms" }`
	shortRollout  = `rollout = { min_healthy_time = "1s", healthy_deadline = "25s", settle_time = "1s" }`
	withDowntime  = `rollout = { min_healthy_time = "1s", healthy_deadline = "25s", settle_time = "1s", allow_downtime = true, discard = ["/"] }`
)

func ofMachine(name string, check knownvalue.Check) plancheck.PlanCheck {
	return plancheck.ExpectKnownValue(theMachine, tfjsonpath.New(name), check)
}

func TestLabInstanceKeepsAddressAndMAC(t *testing.T) {
	s := newStage(t, "web/1.0.0", "web/1.1.0")
	address := s.StaticAddress(22).String()
	const mac = "10:66:6a:00:16:14"
	arguments := []string{
		fmt.Sprintf("network = %q\n  static_ip = %q\n  mac = %q", s.Network(), address, mac),
		`volumes = { data = { path = "/data", size = "64MiB", retain = false } }`, probedMachine,
	}
	asIs := func(_ *terraform.State) error {
		if got := s.inside("nas", "cat /sys/class/net/eth0/address"); got != mac {
			return fmt.Errorf("the MAC address is %s", got)
		}
		if got := s.inside("nas", "ip -4 -o addr show dev eth0"); !strings.Contains(got, " "+address+"/") {
			return fmt.Errorf("the addresses of eth0 are %s", got)
		}
		return s.holds("nas", "/data/file", "precious")
	}
	s.run(
		resource.TestStep{
			Config:            s.nas("web/1.0.0", append(arguments, shortRollout)...),
			ConfigPlanChecks:  planned(ofMachine("class", is("exclusive"))),
			ConfigStateChecks: []statecheck.StateCheck{statecheck.ExpectKnownValue(theMachine, attribute("ipv4"), is(address))},
			Check: func(state *terraform.State) error {
				s.inside("nas", "echo precious > /data/file && sync")
				return asIs(state)
			},
		},
		resource.TestStep{Config: s.nas("web/1.1.0", append(arguments, shortRollout)...), ExpectError: words("static address " + address)},
		resource.TestStep{
			Config:            s.nas("web/1.1.0", append(arguments, withDowntime)...),
			ConfigPlanChecks:  planned(plancheck.ExpectKnownValue(theMachine, tfjsonpath.New("rollout_plan").AtMapKey("strategy"), is("recreate"))),
			ConfigStateChecks: []statecheck.StateCheck{statecheck.ExpectKnownValue(theMachine, attribute("ipv4"), is(address))},
			Check:             asIs,
		},
		resource.TestStep{Config: s.nas("web/1.1.0", append(arguments, withDowntime)...), ConfigPlanChecks: emptyPlan()},
	)
}

func TestLabUnmanagedInstanceIsImported(t *testing.T) {
	s := newStage(t, "web/1.0.0", "web/1.1.0")
	address := s.StaticAddress(23).String()
	s.incus("init", "web/1.0.0", "nas", "--quiet", "--config", "environment.TZ=UTC", "--config", "limits.memory=128MiB", "--config", "user.mine=yes", "--network", s.Network())
	s.incus("config", "device", "set", "nas", "eth0", "ipv4.address", address)
	s.incus("start", "nas")
	s.inside("nas", "echo precious > /root/file")
	uuid := strings.TrimSpace(s.incus("config", "get", "nas", "volatile.uuid"))
	arguments := []string{fmt.Sprintf("network = %q\n  static_ip = %q", s.Network(), address), `environment = { TZ = "UTC" }`, `limits = { memory = "128MiB" }`}
	imported := func(config string) string {
		return config + "import {\n  to = homelabops_instance.nas\n  id = \"nas\"\n}\n"
	}
	noted := func(_ *terraform.State) error {
		if note := strings.TrimSpace(s.incus("config", "get", "nas", "user.mine")); note != "yes" {
			return fmt.Errorf("user.mine, which another client has set, is %q", note)
		}
		return nil
	}
	same := func(state *terraform.State) error {
		if now := strings.TrimSpace(s.incus("config", "get", "nas", "volatile.uuid")); now != uuid {
			return fmt.Errorf("the instance was replaced: its UUID is %s, was %s", now, uuid)
		}
		return errors.Join(noted(state), s.holds("nas", "/root/file", "precious"))
	}
	config := imported(s.nas("web/1.0.0", arguments...))
	more := append(arguments, `description = "files"`)
	s.run(
		resource.TestStep{Config: imported(s.nas("web/1.1.0", arguments...)), ExpectError: words("it was imported, and the configuration does not match it")},
		resource.TestStep{Config: config, ConfigPlanChecks: planned(plancheck.ExpectResourceAction(theMachine, plancheck.ResourceActionNoop)), Check: same},
		resource.TestStep{Config: config, ConfigPlanChecks: emptyPlan(), Check: same},
		resource.TestStep{
			Config:           s.nas("web/1.0.0", more...),
			ConfigPlanChecks: planned(plancheck.ExpectResourceAction(theMachine, plancheck.ResourceActionUpdate), plancheck.ExpectKnownValue(theMachine, tfjsonpath.New("rollout_plan").AtMapKey("strategy"), is("in-place"))),
			Check:            same,
		},
		resource.TestStep{Config: s.nas("web/1.0.0", more...), ConfigPlanChecks: emptyPlan()},
		resource.TestStep{
			Config: s.nas("web/1.0.0", more...), ResourceName: theMachine, ImportState: true, ImportStateId: "nas", ImportStateVerify: true,
			ImportStateVerifyIgnore: []string{"rollout_plan", "version"}, // a generated configuration would pin the version
		},
		resource.TestStep{Config: s.nas("web/1.1.0", append(more, withDowntime)...), Check: noted},
	)
	if err := s.has(); err != nil {
		t.Errorf("after the destroy: %v", err)
	}
}

func TestLabInstanceThatCannotStartIsDeleted(t *testing.T) {
	s := newStage(t, "web/1.0.0")
	// The first limit prevents the start. With the second, the web server runs out of memory, but init may survive.
	removed := words("Everything that was created has been removed")
	for limit, cause := range map[string]string{"4KiB": `LXC\s+reports`, "1MiB": `main\s+process\s+of\s+nas\s+exited|connection\s+refused`} {
		s.run(resource.TestStep{
			Config:      s.nas("web/1.0.0", fmt.Sprintf(`limits = { memory = %q }`, limit), probedMachine, shortRollout),
			ExpectError: regexp.MustCompile(fmt.Sprintf("(?s)(%s).*%s", cause, removed)),
		})
		if err := s.has(); err != nil {
			t.Error(err)
		}
	}
	s.run(
		resource.TestStep{Config: s.nas("web/1.0.0", `type = "virtual-machine"`, shortRollout), ExpectError: words("is for a container, not for a")},
		resource.TestStep{Config: s.nas("web/1.0.0", probedMachine, shortRollout)},
		resource.TestStep{Config: s.nas("web/1.0.0", probedMachine, shortRollout), ConfigPlanChecks: emptyPlan()},
	)
}

func TestLabConfigurationOfAnImportIsGenerated(t *testing.T) {
	s := newStage(t, "web/1.0.0")
	s.incus("launch", "web/1.0.0", "nas", "--quiet", "--config", "environment.TZ=UTC", "--config", "limits.memory=128MiB", "--network", s.Network())
	free, err := net.Listen("tcp", "127.0.0.1:0") // the same test may be running with another CLI
	if err != nil {
		t.Fatal(err)
	}
	_ = free.Close()
	s.incus("config", "device", "add", "nas", "http", "proxy", "listen=tcp:"+free.Addr().String(), "connect=tcp:127.0.0.1:8080")
	w, err := terraformcli.New(t.Context(), "../../..", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Write("main.tf", s.provider()+"import {\n  to = homelabops_instance.nas\n  id = \"nas\"\n}\n"); err != nil {
		t.Fatal(err)
	}
	out, err := w.Plan(t.Context(), "-generate-config-out=nas.tf")
	if err != nil || out.Code == 1 {
		t.Fatalf("plan: %v\n%s", err, out.Text)
	}
	if !strings.Contains(out.Text, "1 to import, 0 to add, 0 to change, 0 to destroy") {
		t.Errorf("the plan is:\n%s", out.Text)
	}
	if generated, err := os.ReadFile(filepath.Join(w.Dir, "nas.tf")); err != nil || strings.Contains(string(generated), `= "1.0.0"`) {
		t.Errorf("the generated configuration pins the version: %v\n%s", err, generated)
	}
	if out, err := w.Apply(t.Context()); err != nil || out.Code != 0 {
		t.Fatalf("apply: %v\n%s", err, out.Text)
	}
	if out, err := w.Plan(t.Context()); err != nil || out.Code != 0 {
		t.Errorf("the second plan is not empty: %v\n%s", err, out.Text)
	}
	if out, err := w.Destroy(t.Context()); err != nil || out.Code != 0 {
		t.Errorf("destroy: %v\n%s", err, out.Text)
	}
	if err := s.has(); err != nil {
		t.Error(err)
	}
}

// TestLabInstanceIsMovedFromAnIncusInstance moves a resource from a state that the provider lxc/incus has written.
func TestLabInstanceIsMovedFromAnIncusInstance(t *testing.T) {
	s := newStage(t, "web/1.0.0")
	s.incus("launch", "web/1.0.0", "nas", "--quiet", "--config", "environment.TZ=UTC", "--config", "limits.memory=128MiB", "--config", "user.mine=yes", "--network", s.Network())
	s.inside("nas", "echo precious > /root/file")
	uuid := strings.TrimSpace(s.incus("config", "get", "nas", "volatile.uuid"))
	w, err := terraformcli.New(t.Context(), "../../..", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	write := func(name, text string) {
		t.Helper()
		if err := w.Write(name, text); err != nil {
			t.Fatal(err)
		}
	}
	// The state names the provider lxc/incus, so the CLI requires a binary for it. A link to our own binary is enough.
	incus := filepath.Join(w.Dir, "incus")
	if err := errors.Join(os.Mkdir(incus, 0o755), os.Link(filepath.Join(w.Dir, "terraform-provider-homelabops"), filepath.Join(incus, "terraform-provider-incus"))); err != nil {
		t.Fatal(err)
	}
	write("terraform.rc", fmt.Sprintf("provider_installation {\n  dev_overrides {\n    \"homelabops/homelabops\" = %q\n    \"lxc/incus\" = %q\n  }\n  direct {}\n}\n", w.Dir, incus))
	write("terraform.tfstate", fmt.Sprintf(`{
  "version": 4, "terraform_version": "1.11.4", "serial": 1, "lineage": "6e5d5bd1-6a39-4a6b-9f0c-3a8f4b4b9b1d", "outputs": {},
  "resources": [{
    "mode": "managed", "type": "incus_instance", "name": "nas", "provider": "provider[\"registry.terraform.io/lxc/incus\"]",
    "instances": [{"schema_version": 0, "sensitive_attributes": [], "attributes": {
      "name": "nas", "project": %q, "remote": null, "target": "", "type": "container", "image": "web/1.0.0", "source_instance": null, "source_file": null,
      "description": "", "ephemeral": false, "running": true, "architecture": "x86_64", "profiles": ["default"], "file": [], "wait_for": [{"type": "ipv4", "delay": null, "nic": null}],
      "config": {"environment.TZ": "UTC", "limits.memory": "128MiB", "user.mine": "yes"},
      "device": [{"name": "eth0", "type": "nic", "properties": {"network": %q, "name": "eth0"}}],
      "ipv4_address": "192.0.2.2", "ipv6_address": null, "mac_address": "10:66:6a:00:00:14", "status": "Running"
    }}]
  }], "check_results": null
}`, s.project, s.Network()))
	arguments := []string{fmt.Sprintf("network = %q", s.Network()), `environment = { TZ = "UTC" }`, `limits = { memory = "128MiB" }`, `config = { "user.mine" = "yes" }`}
	moved := "moved {\n  from = incus_instance.nas\n  to = homelabops_instance.nas\n}\n"
	write("main.tf", s.nas("web/1.0.0", arguments...)+moved)
	run := func(what string, do func(context.Context, ...string) (terraformcli.Output, error), code int, text string, more ...string) {
		t.Helper()
		if out, err := do(t.Context(), more...); err != nil || out.Code != code || !words(text).MatchString(out.Text) {
			t.Fatalf("%s: %v, code %d, want %d and %q\n%s", what, err, out.Code, code, text, out.Text)
		}
	}
	run("move", w.Apply, 0, "0 added, 0 changed, 0 destroyed")
	run("plan after the move", w.Plan, 0, "No changes")
	write("main.tf", s.nas("web/1.0.0", append(arguments, `description = "files"`)...)+moved)
	run("first update", w.Apply, 0, "0 added, 1 changed, 0 destroyed")
	if now := strings.TrimSpace(s.incus("config", "get", "nas", "volatile.uuid")); now != uuid {
		t.Errorf("the instance was replaced: its UUID is %s, was %s", now, uuid)
	}
	if err := s.holds("nas", "/root/file", "precious"); err != nil {
		t.Error(err)
	}

	// Before a destroy, Terraform plans the configuration. If that plan is refused, the error must explain how to destroy the resource.
	write("main.tf", s.nas("web/1.0.0", append(arguments, fmt.Sprintf("static_ip = %q", s.StaticAddress(24)))...))
	run("plan of a change with downtime", w.Plan, 1, "set rollout.allow_downtime = true")
	run("destroy", w.Destroy, 1, "terraform destroy -refresh=false")
	run("destroy without refresh", w.Destroy, 0, "1 destroyed", "-refresh=false")
	if err := s.has(); err != nil {
		t.Error(err)
	}
}

func TestLabVolumeAtALinkOfASystemImageIsExplained(t *testing.T) {
	s := newStage(t, "nginx/trixie")
	run := s.cli()
	config := func(path string) string {
		return s.provider() + fmt.Sprintf(`resource "homelabops_instance" "nas" {
  name    = "nas"
  image   = "nginx/trixie"
  volumes = { data = { path = %q, retain = false } }
  rollout = { min_healthy_time = "0s" }
}`, path)
	}

	says(t, run.fails(config("/bin/app")), "LXC reports", `Set its path to "/usr/bin/app"`)
	run.apply(config("/usr/bin/app"))
	run.destroy()
}
