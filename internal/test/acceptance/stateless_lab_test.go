//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-testing/helper/resource"
	"github.com/hashicorp/terraform-plugin-testing/knownvalue"
	"github.com/hashicorp/terraform-plugin-testing/plancheck"
	"github.com/hashicorp/terraform-plugin-testing/statecheck"
	"github.com/hashicorp/terraform-plugin-testing/terraform"
)

func TestLabCreateUpgradeAndDestroy(t *testing.T) {
	s := newStage(t, "web/1.0.0", "web/1.1.0")
	inPlace := []string{`description = "the shop"`, `limits = { memory = "64MiB", processes = "100" }`}
	s.run(
		resource.TestStep{
			Config: s.web("web/1.0.0", 2),
			ConfigPlanChecks: planned(known(replica("0", "instance"), is("web-0-g0")), known(attribute("class"), is("stateless")),
				plancheck.ExpectUnknownValue(theApp, replica("0", "ipv4"))),
			ConfigStateChecks: []statecheck.StateCheck{
				statecheck.ExpectKnownValue(theApp, attribute("id"), is(s.project+"/web")),
				statecheck.ExpectKnownValue(theApp, replica("1", "status"), is("running")),
				statecheck.ExpectKnownValue(theApp, replica("1", "ipv4"), knownvalue.NotNull()),
				statecheck.ExpectKnownValue(theApp, attribute("deployment_mode"), is("standalone")),
			},
		},
		resource.TestStep{
			Config: s.web("web/1.1.0", 2),
			ConfigPlanChecks: planned(updates(), known(replica("1", "instance"), is("web-1-g1")), known(replica("1", "version"), is("1.1.0")),
				known(attribute("rollout_plan").AtMapKey("change"), is("minor")), known(attribute("rollout_plan").AtMapKey("strategy"), is("blue-green")),
				known(attribute("endpoints").AtSliceIndex(0), is("tcp://"+s.listen+":80"))),
			Check: func(_ *terraform.State) error { return s.has("web-0-g1", "web-1-g1") },
		},
		resource.TestStep{
			Config: s.web("web/1.1.0", 2, inPlace...),
			ConfigPlanChecks: planned(updates(), known(replica("0", "instance"), is("web-0-g1")), known(replica("0", "ipv4"), knownvalue.NotNull()),
				known(attribute("image_fingerprint"), knownvalue.NotNull()), known(attribute("version"), is("1.1.0")),
				known(attribute("rollout_plan").AtMapKey("strategy"), is("in-place"))),
			Check: func(_ *terraform.State) error {
				if got := s.incus("config", "get", "web-1-g1", "limits.memory"); strings.TrimSpace(got) != "64MiB" {
					return fmt.Errorf("limits.memory is %q", got)
				}
				return nil
			},
		},
		resource.TestStep{
			Config: s.web("web/1.1.0", 3, inPlace...),
			ConfigPlanChecks: planned(known(replica("0", "ipv4"), knownvalue.NotNull()), known(replica("2", "instance"), is("web-2-g0")),
				known(attribute("image_fingerprint"), knownvalue.NotNull())),
		},
		resource.TestStep{Config: s.web("web/1.1.0", 1, inPlace...), Check: func(_ *terraform.State) error { return s.has("web-0-g1") }},
	)
	if err := s.has(); err != nil {
		t.Errorf("after the destroy: %v", err)
	}
}

func TestLabImportBlockGivesAnEmptyPlan(t *testing.T) {
	s := newStage(t, "web/1.0.0")
	config := s.web("web/1.0.0", 2)
	imported := config + "import {\n  to = homelabops_app.web\n  id = \"web\"\n}\n"
	s.run(
		resource.TestStep{Config: config},
		// The App is removed from state, but not destroyed.
		resource.TestStep{Config: s.provider() + "removed {\n  from = homelabops_app.web\n  lifecycle { destroy = false }\n}\n"},
		resource.TestStep{
			Config: imported, ConfigPlanChecks: planned(plancheck.ExpectResourceAction(theApp, plancheck.ResourceActionNoop)),
			Check: func(_ *terraform.State) error { return s.has("web-0-g0", "web-1-g0") },
		},
	)
}

func TestSmokeHTTPSWithPinnedCertificate(t *testing.T) {
	s := newStage(t, "web/1.0.0")
	config := func(server, client string) string {
		return fmt.Sprintf("terraform {\n  required_providers {\n    homelabops = { source = \"homelabops/homelabops\" }\n  }\n}\nprovider \"homelabops\" {\n  address = %q\n  project = %q\n  server_certificate = %q\n  %s\n}\n"+
			"data \"homelabops_nodes\" \"all\" {}\n", s.Address(), s.project, server, client)
	}
	trusted := fmt.Sprintf("client_certificate = %q\n  client_key = %q", s.ClientCertificatePath(), s.ClientKeyPath())
	inline := fmt.Sprintf("client_certificate = %q\n  client_key = %q", s.ClientCertificate(), s.ClientKey())
	s.run(
		resource.TestStep{Config: config(s.ServerCertificatePath(), trusted)},
		resource.TestStep{Config: config(s.ServerCertificate(), inline)},
		resource.TestStep{Config: config(s.ClientCertificate(), trusted), ExpectError: words("Wrong server certificate")},
		resource.TestStep{Config: config("", trusted), ExpectError: words("Server certificate can't be verified")},
	)
}
