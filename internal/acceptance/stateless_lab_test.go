//go:build lab

package acceptance_test

import (
	"context"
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
		resource.TestStep{Config: s.web("web/1.0.0", 2), ConfigPlanChecks: emptyPlan()},
		resource.TestStep{
			Config: s.web("web/1.1.0", 2),
			ConfigPlanChecks: planned(updates(), known(replica("1", "instance"), is("web-1-g1")), known(replica("1", "version"), is("1.1.0")),
				known(attribute("rollout_plan").AtMapKey("change"), is("minor")), known(attribute("rollout_plan").AtMapKey("strategy"), is("blue-green")),
				known(attribute("endpoints").AtSliceIndex(0), is("tcp://"+s.listen+":80"))),
			Check: func(_ *terraform.State) error { return s.has("web-0-g1", "web-1-g1") },
		},
		resource.TestStep{Config: s.web("web/1.1.0", 2), ConfigPlanChecks: emptyPlan()},
	)
	if err := s.has(); err != nil {
		t.Errorf("after the destroy: %v", err)
	}
}

func TestLabFailedUpgradeKeepsTheOldVersionAndTheNextPlan(t *testing.T) {
	t.Parallel()
	for version, last := range map[string]string{"2.0.0-bad": "500", "2.0.1-dead": "connection refused"} {
		t.Run(version, func(t *testing.T) {
			s := newStage(t, "web/1.0.0", "web/"+version)
			s.run(
				resource.TestStep{Config: s.web("web/1.0.0", 2)},
				resource.TestStep{Config: s.web("web/"+version, 2), ExpectError: words("Error: Rolled back")},
				resource.TestStep{Config: s.web("web/"+version, 2), ExpectError: words(last)},
				resource.TestStep{Config: s.web("web/"+version, 2), PlanOnly: true, ExpectNonEmptyPlan: true},
				resource.TestStep{Config: s.web("web/1.0.0", 2), ConfigPlanChecks: emptyPlan(), Check: func(_ *terraform.State) error { return s.has("web-0-g0", "web-1-g0") }},
			)
		})
	}
}

func TestLabDriftIsFixed(t *testing.T) {
	s := newStage(t, "web/1.0.0")
	config := s.web("web/1.0.0", 3)
	s.run(
		resource.TestStep{Config: config},
		resource.TestStep{
			PreConfig: func() {
				s.incus("delete", "--force", "web-0-g0")
				s.incus("stop", "--force", "web-1-g0")
				s.incus("config", "set", "web-2-g0", "environment.LOG=debug", "user.mine=yes", "limits.memory=64MiB")
			},
			Config: config,
			ConfigPlanChecks: planned(updates(), known(replica("0", "instance"), is("web-0-g1")), known(replica("1", "instance"), is("web-1-g0")),
				known(replica("2", "status"), is("running")), known(attribute("endpoints").AtSliceIndex(0), is("tcp://"+s.listen+":80"))),
			Check: func(_ *terraform.State) error {
				if got := s.incus("config", "get", "web-2-g0", "user.mine"); strings.TrimSpace(got) != "yes" {
					return fmt.Errorf("user.mine, which another client has set, is %q", got)
				}
				if got := s.incus("config", "get", "web-2-g0", "environment.LOG") + s.incus("config", "get", "web-2-g0", "limits.memory"); strings.TrimSpace(got) != "info" {
					return fmt.Errorf("environment.LOG and limits.memory are %q, want only info", got)
				}
				return s.has("web-0-g1", "web-1-g0", "web-2-g0")
			},
		},
		resource.TestStep{Config: config, ConfigPlanChecks: emptyPlan()},
	)
}

func TestLabChangesInPlaceAndScale(t *testing.T) {
	s := newStage(t, "web/1.0.0")
	inPlace := []string{`description = "the shop"`, `limits = { memory = "64MiB", processes = "100" }`}
	s.run(
		resource.TestStep{Config: s.web("web/1.0.0", 2)},
		resource.TestStep{
			Config: s.web("web/1.0.0", 2, inPlace...),
			ConfigPlanChecks: planned(updates(), known(replica("0", "instance"), is("web-0-g0")), known(replica("0", "ipv4"), knownvalue.NotNull()),
				known(attribute("image_fingerprint"), knownvalue.NotNull()), known(attribute("version"), is("1.0.0")),
				known(attribute("rollout_plan").AtMapKey("strategy"), is("in-place"))),
			Check: func(_ *terraform.State) error {
				if got := s.incus("config", "get", "web-1-g0", "limits.memory"); strings.TrimSpace(got) != "64MiB" {
					return fmt.Errorf("limits.memory is %q", got)
				}
				return nil
			},
		},
		resource.TestStep{Config: s.web("web/1.0.0", 2, inPlace...), ConfigPlanChecks: emptyPlan()},
		resource.TestStep{
			Config:           s.web("web/1.0.0", 3, inPlace...),
			ConfigPlanChecks: planned(known(replica("0", "ipv4"), knownvalue.NotNull()), known(replica("2", "instance"), is("web-2-g0")), known(attribute("image_fingerprint"), knownvalue.NotNull())),
		},
		resource.TestStep{Config: s.web("web/1.0.0", 3, inPlace...), ConfigPlanChecks: emptyPlan()},
		resource.TestStep{Config: s.web("web/1.0.0", 1, inPlace...), Check: func(_ *terraform.State) error { return s.has("web-0-g0") }},
		resource.TestStep{Config: s.web("web/1.0.0", 1, inPlace...), ConfigPlanChecks: emptyPlan()},
	)
}

func TestLabAliasOfANewImageChangesNothing(t *testing.T) {
	s := newStage(t, "web/1.0.0", "web/1.1.0")
	alias := "moving/" + s.project
	point := func(to string) {
		s.t.Helper()
		info, err := s.Images(context.Background())
		if err != nil {
			t.Fatal(err)
		}
		for _, image := range info {
			for _, name := range image.Aliases {
				if name == to {
					_, _ = s.Incus(context.Background(), "image", "alias", "delete", alias)
					if _, err := s.Incus(context.Background(), "image", "alias", "create", alias, image.Fingerprint); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
	}
	t.Cleanup(func() { _, _ = s.Incus(context.Background(), "image", "alias", "delete", alias) })
	point("web/1.0.0")
	s.run(
		resource.TestStep{Config: s.web(alias, 1)},
		resource.TestStep{PreConfig: func() { point("web/1.1.0") }, Config: s.web(alias, 1), ConfigPlanChecks: emptyPlan()},
	)
}

func TestLabImport(t *testing.T) {
	s := newStage(t, "web/1.0.0")
	config := s.web("web/1.0.0", 2)
	s.run(
		resource.TestStep{Config: config},
		resource.TestStep{
			Config: config, ResourceName: theApp, ImportState: true, ImportStateId: s.project + "/web", ImportStateVerify: true,
			// rollout_plan is not stored on the server, so an import can't restore it.
			ImportStateVerifyIgnore: []string{"rollout_plan"},
		},
		resource.TestStep{Config: config, ResourceName: theApp, ImportState: true, ImportStateId: "web"},
		resource.TestStep{Config: config, ResourceName: theApp, ImportState: true, ImportStateId: "attic", ExpectError: words("No such App")},
	)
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
		resource.TestStep{Config: imported, ConfigPlanChecks: emptyPlan()},
	)
}

func TestLabBadInput(t *testing.T) {
	s := newStage(t, "web/1.0.0")
	s.incus("launch", "web/1.0.0", "taken-g0", "--quiet")
	app := func(arguments string) string {
		return s.provider() + "resource \"homelabops_app\" \"web\" {\n" + arguments + "\n}\n"
	}
	const base = "name = \"one\"\ntype = \"generic-stateless\"\nimage = \"web/1.0.0\"\nhealth = { http = { port = 8080 } }\n"
	for name, one := range map[string]struct{ config, words string }{
		"unknown type":      {app("name = \"one\"\ntype = \"ngnix\"\nimage = \"web/1.0.0\"\nreplicas = 1"), `Did you mean "nginx"?`},
		"unknown parameter": {app("name = \"one\"\ntype = \"nginx\"\nimage = \"web/1.0.0\"\nreplicas = 1\nparams = { prot = 1 }"), `Did you mean "port"?`},
		"replicas 0":        {app(base + "replicas = 0"), "Replicas is 0"},
		"per-node":          {app(base + "replicas = \"per-node\""), "Missing nodes"},
		"image":             {app(strings.Replace(base, "1.0.0", "9.9.9", 1) + "replicas = 1"), "Image not available"},
		"network":           {app(base + "replicas = 1\nnetwork = \"attic\""), `network "attic" does not exist`},
		"storage pool":      {app(base + "replicas = 1\nstorage_pool = \"attic\""), `storage pool "attic" does not exist`},
		"profile":           {app(base + "replicas = 1\nprofiles = [\"attic\"]"), `profile "attic" does not exist`},
		"unmanaged instance": {
			app(strings.Replace(base, "one", "taken", 1) + "replicas = 1"),
			`instance "taken-g0" already exists and doesn't belong to App`,
		},
		"project": {strings.Replace(app(base+"replicas = 1"), s.project, "attic", 1), "Project does not exist"},
		"server":  {strings.Replace(app(base+"replicas = 1"), s.Socket(), "/nonexistent", 1), "Server is not reachable"},
	} {
		t.Run(name, func(t *testing.T) {
			s := *s
			s.t = t
			s.run(resource.TestStep{Config: one.config, ExpectError: words(one.words)})
		})
	}
	if err := s.has("taken-g0"); err != nil {
		t.Error(err)
	}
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
