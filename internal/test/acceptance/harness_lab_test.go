//go:build lab

package acceptance_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-testing/helper/resource"
	"github.com/hashicorp/terraform-plugin-testing/knownvalue"
	"github.com/hashicorp/terraform-plugin-testing/plancheck"
	"github.com/hashicorp/terraform-plugin-testing/tfjsonpath"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// TestMain sets the registry namespace of the provider. The test framework defaults to HashiCorp's namespace.
// plainTerraform is the environment of a user who runs Terraform without the homelabops command. Most tests also read the descriptions of updates.
const plainTerraform = app.DescribeVariable + "="

func TestMain(m *testing.M) {
	if err := errors.Join(os.Setenv("TF_ACC_PROVIDER_NAMESPACE", "homelabops"), os.Setenv(app.DescribeVariable, "1")); err != nil {
		panic(err)
	}
	m.Run()
}

// stage is a project on a real Incus server for one test.
type stage struct {
	*lab.Lab
	t       *testing.T
	project string
	listen  string
}

func newStage(t *testing.T, images ...string) *stage {
	t.Helper()
	t.Parallel() // tests mostly wait for health checks
	return newStageOn(t, lab.Attach(t), images...)
}

// newStageOn is newStage on a lab that the test already uses.
func newStageOn(t *testing.T, l *lab.Lab, images ...string) *stage {
	t.Helper()
	for _, alias := range images {
		l.Image(t, alias)
	}
	return &stage{Lab: l, t: t, project: l.Project(t), listen: l.ForwardAddress(t)}
}

// run runs the steps. The provider runs in the test's own process.
func (s *stage) run(steps ...resource.TestStep) {
	s.t.Helper()
	resource.Test(s.t, resource.TestCase{ProtoV6ProviderFactories: factories(), Steps: steps})
}

func factories() map[string]func() (tfprotov6.ProviderServer, error) {
	return map[string]func() (tfprotov6.ProviderServer, error){
		"homelabops": func() (tfprotov6.ProviderServer, error) {
			options := provider.Options{Version: "test"}
			if os.Getenv("HOMELABOPS_LAB_ISOLATED") != "" { // by tools/incus7, where only the lab's registry can be reached
				options.Registries = registry.Network()
			}
			return provider.NewServer(options)
		},
	}
}

// incus runs the Incus CLI in the stage's project.
func (s *stage) incus(arguments ...string) string {
	s.t.Helper()
	return s.onServer(append([]string{"--project", s.project}, arguments...)...)
}

// onServer runs the incus command without selecting the test's project.
func (s *stage) onServer(arguments ...string) string {
	s.t.Helper()
	out, err := s.Incus(context.Background(), arguments...)
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

// expireLocks saves the minute that the locks of a killed apply last.
func (s *stage) expireLocks() {
	s.t.Helper()
	prefix := "lease-" + strings.TrimPrefix(s.project[:min(len(s.project), 33)], "default") // longer names end with a hash
	for name := range strings.FieldsSeq(s.onServer("profile", "list", "--project", lease.DefaultProject, "--format", "csv", "--columns", "n")) {
		if strings.HasPrefix(name, prefix) {
			s.onServer("profile", "set", "--project", lease.DefaultProject, name, "user.homelab-ops.expires=2020-01-01T00:00:00Z")
		}
	}
}

func (s *stage) provider() string {
	return fmt.Sprintf("terraform {\n  required_providers {\n    homelabops = { source = \"homelabops/homelabops\" }\n  }\n}\nprovider \"homelabops\" {\n  address = \"unix://%s\"\n  project = %q\n}\n", s.Socket(), s.project)
}

// web returns the App that most tests use, with additional or changed arguments.
func (s *stage) web(image string, replicas int, more ...string) string {
	return s.provider() + fmt.Sprintf(`
resource "homelabops_app" "web" {
  name        = "web"
  type        = "generic-stateless"
  image       = %q
  replicas    = %d
  environment = { LOG = "info" }
  health      = { http = { port = 8080 }, interval = "500ms" }
  rollout     = { min_healthy_time = "1s", healthy_deadline = "60s", settle_time = "1s", drain_timeout = "2s" }
  endpoint    = { listen_address = %q, ports = [{ listen = 80, target = 8080 }] }
  %s
}
`, image, replicas, s.listen, strings.Join(more, "\n  "))
}

const theApp = "homelabops_app.web"

// known checks the planned value at a path. It fails if the value is unknown.
func known(path tfjsonpath.Path, check knownvalue.Check) plancheck.PlanCheck {
	return plancheck.ExpectKnownValue(theApp, path, check)
}

func attribute(name string) tfjsonpath.Path { return tfjsonpath.New(name) }

func replica(key, field string) tfjsonpath.Path {
	return tfjsonpath.New("instances").AtMapKey(key).AtMapKey(field)
}

func is(text string) knownvalue.Check { return knownvalue.StringExact(text) }

func planned(checks ...plancheck.PlanCheck) resource.ConfigPlanChecks {
	return resource.ConfigPlanChecks{PreApply: checks}
}

func updates() plancheck.PlanCheck {
	return plancheck.ExpectResourceAction(theApp, plancheck.ResourceActionUpdate)
}

func emptyPlan() resource.ConfigPlanChecks { return planned(plancheck.ExpectEmptyPlan()) }

// words matches an error text in which the CLI has inserted line breaks.
func words(text string) *regexp.Regexp {
	return regexp.MustCompile("(?s)" + strings.ReplaceAll(regexp.QuoteMeta(text), " ", `\s+(?:│\s+)?`))
}

// has checks the names of the project's instances.
func (s *stage) has(names ...string) error {
	if got := strings.Fields(s.incus("list", "--format", "csv", "--columns", "n")); strings.Join(got, " ") != strings.Join(names, " ") {
		return fmt.Errorf("the server has %v, want %v", got, names)
	}
	return nil
}
