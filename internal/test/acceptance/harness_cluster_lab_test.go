//go:build lab

package acceptance_test

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// builtProvider returns a directory in which the CLI uses the provider.
var builtProvider = sync.OnceValues(func() (*terraform.Workspace, error) { return terraform.Shared(context.Background(), "../../..") })

// scene is a project on a real cluster for one test, with a working directory for the CLI. The provider connects to m1.
type scene struct {
	*lab.Cluster
	t       *testing.T
	project string
	w       *terraform.Workspace
}

// newScene returns a scene on the shared cluster.
func newScene(t *testing.T, images ...string) *scene {
	t.Helper()
	c := lab.AttachCluster(t)
	return sceneOn(t, c, c.Project(t), images)
}

// newPrivateScene returns a scene on a cluster that no other test uses, for tests that cause faults.
func newPrivateScene(t *testing.T, images ...string) *scene {
	t.Helper()
	return sceneOn(t, lab.PrivateCluster(t), "default", images)
}

// newOrdinaryScene is newPrivateScene with a bridge that stays on its node. It needs tools/incus7.
func newOrdinaryScene(t *testing.T, images ...string) *scene {
	t.Helper()
	s := sceneOn(t, lab.OrdinaryCluster(t), "default", images)
	s.ShareRegistry(t)
	return s
}

func sceneOn(t *testing.T, c *lab.Cluster, project string, images []string) *scene {
	t.Helper()
	for _, alias := range images {
		c.Image(t, alias)
	}
	built, err := builtProvider()
	if err != nil {
		t.Fatal(err)
	}
	return &scene{Cluster: c, t: t, project: project, w: built.In(t.TempDir())}
}

// write writes the configuration, with additional settings of the provider.
func (s *scene) write(config string, settings ...string) {
	s.t.Helper()
	if err := s.w.Write("main.tf", s.block(settings...)+config); err != nil {
		s.t.Fatal(err)
	}
}

// block returns the provider block, with additional settings.
func (s *scene) block(settings ...string) string {
	return fmt.Sprintf("%s\nprovider \"homelabops\" {\n  address = \"unix://%s\"\n  project = %q\n  %s\n}\n", required, s.Socket("m1"), s.project, strings.Join(settings, "\n  "))
}

const required = "terraform {\n  required_providers {\n    homelabops = { source = \"homelabops/homelabops\" }\n  }\n}\n"

// agents returns an App with one agent on each node, with additional or changed arguments.
func agents(name, image string, more ...string) string {
	return fmt.Sprintf(`
data "homelabops_nodes" "all" {}
resource "homelabops_app" %[1]q {
  name     = %[1]q
  type     = "agent"
  image    = %[2]q
  replicas = "per-node"
  nodes    = data.homelabops_nodes.all.names
  health   = { interval = "500ms" }
  rollout  = { min_healthy_time = "1s", healthy_deadline = "3m", settle_time = "1s", drain_timeout = "1s" }
  %[3]s
}
`, name, image, strings.Join(more, "\n  "))
}

// webs returns an App with small web servers, with additional or changed arguments.
func webs(name string, replicas int, more ...string) string {
	return fmt.Sprintf(`
resource "homelabops_app" %[1]q {
  name     = %[1]q
  type     = "generic-stateless"
  image    = "web/1.0.0"
  replicas = %[2]d
  health   = { http = { port = 8080 }, interval = "500ms" }
  rollout  = { min_healthy_time = "1s", healthy_deadline = "3m", settle_time = "1s", drain_timeout = "1s" }
  %[3]s
}
`, name, replicas, strings.Join(more, "\n  "))
}

func (s *scene) apply() terraform.Output {
	s.t.Helper()
	out, err := s.w.Apply(s.t.Context())
	if err != nil || out.Code != 0 {
		s.t.Fatalf("apply: %v\n%s", err, out.Text)
	}
	return out
}

// refused fails unless the plan ends with an error that contains text.
func (s *scene) refused(text string) {
	s.t.Helper()
	out, err := s.w.Plan(s.t.Context())
	if err != nil || out.Code != 1 || !words(text).MatchString(out.Text) {
		s.t.Errorf("plan: %v, code %d, want an error with %q\n%s", err, out.Code, text, out.Text)
	}
}

// settled fails unless the plan is empty.
func (s *scene) settled(when string) terraform.Output {
	s.t.Helper()
	out, err := s.w.Plan(s.t.Context())
	if err != nil || out.Code != 0 {
		s.t.Errorf("%s the plan is not empty: %v\n%s", when, err, out.Text)
	}
	return out
}

// changes returns the planned changes of each App's replicas, such as "agent +m4" or "agent ~m3". If a plan changes an App but none of its
// replicas, changes returns only the name of the App.
func (s *scene) changes() []string {
	s.t.Helper()
	if out, err := s.w.Plan(s.t.Context(), "-out=plan"); err != nil || out.Code == 1 {
		s.t.Fatalf("plan: %v\n%s", err, out.Text)
	}
	text, err := s.w.Command(s.t.Context(), "show", "-json", "plan").Output()
	if err != nil {
		s.t.Fatal(err)
	}
	type side struct {
		Replicas map[string]any `json:"instances"`
	}
	var plan struct {
		Changes []struct {
			Name   string `json:"name"`
			Change struct {
				Actions       []string `json:"actions"`
				Before, After side
			} `json:"change"`
		} `json:"resource_changes"`
	}
	if err := json.Unmarshal(text, &plan); err != nil {
		s.t.Fatal(err)
	}
	var all []string
	for _, r := range plan.Changes {
		if slices.Equal(r.Change.Actions, []string{"no-op"}) || slices.Equal(r.Change.Actions, []string{"read"}) {
			continue
		}
		before := len(all)
		for key, now := range r.Change.After.Replicas {
			if was, had := r.Change.Before.Replicas[key]; !had {
				all = append(all, r.Name+" +"+key)
			} else if !reflect.DeepEqual(was, now) {
				all = append(all, r.Name+" ~"+key)
			}
		}
		for key := range r.Change.Before.Replicas {
			if _, stays := r.Change.After.Replicas[key]; !stays {
				all = append(all, r.Name+" -"+key)
			}
		}
		if len(all) == before {
			all = append(all, r.Name)
		}
	}
	slices.Sort(all)
	return all
}

func (s *scene) expectChanges(when string, want ...string) {
	s.t.Helper()
	if got := s.changes(); !slices.Equal(got, want) {
		s.t.Errorf("%s the plan changes %q, want %q", when, got, want)
	}
}

// replicas returns the replicas of an App as "m1: agent-m1-g0@m1 1.0.0 running; …".
func (s *scene) replicas(name string) string {
	s.t.Helper()
	apps, err := s.w.Instances(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	var all []string
	for key, m := range apps[name] {
		all = append(all, fmt.Sprintf("%s: %s@%s %s %s", key, m.Instance, m.Node, m.Version, m.Status))
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}

func (s *scene) expectReplicas(name string, want ...string) {
	s.t.Helper()
	if got := s.replicas(name); got != strings.Join(want, "; ") {
		s.t.Errorf("the replicas are\n%s\nwant\n%s", got, strings.Join(want, "; "))
	}
}

// checkIdentity checks the identity that each agent reads from its environment.
func (s *scene) checkIdentity(version string, generation int, nodes ...string) {
	s.t.Helper()
	for _, node := range nodes {
		instance := fmt.Sprintf("agent-%s-g%d", node, generation)
		got := s.Exec(s.t, s.project, instance, "sh", "-c", "wget -q -O - http://127.0.0.1:8080/; wget -q -O - http://127.0.0.1:8080/identity")
		want := strings.Join([]string{
			version, "AGENT_INSTANCE_NAME=" + instance, "AGENT_NODE_NAME=" + node, "HOMELABOPS_APP=agent",
			fmt.Sprintf("HOMELABOPS_GENERATION=%d", generation), "HOMELABOPS_INSTANCE=" + instance,
			"HOMELABOPS_NODE=" + node, "HOMELABOPS_REPLICA=" + node,
		}, "\n")
		if strings.TrimSpace(got) != want {
			s.t.Errorf("the environment of %s is\n%s\nwant\n%s", instance, got, want)
		}
		if location, err := s.Location(s.t.Context(), s.project, instance); err != nil || location != node {
			s.t.Errorf("%s is on %s (%v), want %s", instance, location, err, node)
		}
	}
}

func (s *scene) do(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) timed(what string, start time.Time) {
	s.t.Logf("%s: %.1f s", what, time.Since(start).Seconds())
}
