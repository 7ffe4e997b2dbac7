//go:build lab

package provider_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/lab/terraform"
)

// builtProvider builds the provider and returns a directory in which the CLI uses it. All tests share one build, because it takes seconds.
var builtProvider = sync.OnceValues(func() (*terraform.Workspace, error) {
	dir, err := os.MkdirTemp("", "provider-")
	if err != nil {
		return nil, err
	}
	cleanups = append(cleanups, func() { _ = os.RemoveAll(dir) })
	return terraform.New(context.Background(), "../..", dir)
})

// cleanups run after all tests.
var cleanups []func()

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
			"HOMELABOPS_MEMBER=" + node, "HOMELABOPS_NODE=" + node, "HOMELABOPS_REPLICA=" + node,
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

func TestSmokeClusterPerNodeApp(t *testing.T) {
	t.Parallel()
	s := newPrivateScene(t, "agent/1.0.0", "agent/1.1.0")
	s.write(agents("agent", "agent/1.0.0"))
	start := time.Now()
	s.apply()
	s.timed("an agent on each of three nodes", start)
	s.settled("after the creation")
	s.checkIdentity("1.0.0", 0, "m1", "m2", "m3")

	start = time.Now()
	_, err := s.Join(t.Context(), "m4")
	s.do(err)
	s.timed("join of a fourth node", start)
	s.expectChanges("with a fourth node", "agent +m4")
	s.apply()
	s.checkIdentity("1.0.0", 0, "m4")
	s.settled("with an agent on the fourth node")

	s.write(agents("agent", "agent/1.1.0"))
	start = time.Now()
	s.apply()
	s.timed("upgrade of four nodes", start)
	s.checkIdentity("1.1.0", 1, "m1", "m2", "m3", "m4")
	s.settled("after the upgrade")

	// Remove the replica first: Incus does not remove a node that has instances.
	three := strings.Replace(agents("agent", "agent/1.1.0"), "data.homelabops_nodes.all.names", `setsubtract(data.homelabops_nodes.all.names, ["m4"])`, 1)
	s.write(three)
	s.expectChanges("without the fourth node", "agent -m4")
	s.apply()
	s.do(s.Remove(t.Context(), "m4"))
	s.write(agents("agent", "agent/1.1.0"))
	s.settled("after the fourth node was removed")
}

func TestLabClusterPlacementAndModes(t *testing.T) {
	t.Parallel()
	s := newScene(t, "web/1.0.0")
	s.write(webs("spread", 4, `cluster_group = "web"`) + webs("kept", 2, `deployment_mode = "standalone"`) + `
data "homelabops_server" "this" {}
output "server" { value = "${data.homelabops_server.this.mode} ${data.homelabops_server.this.manager}" }
`)
	s.apply()
	s.settled("after the creation")
	s.expectReplicas("spread", "0: spread-0-g0@m1 1.0.0 running", "1: spread-1-g0@m2 1.0.0 running", "2: spread-2-g0@m1 1.0.0 running", "3: spread-3-g0@m2 1.0.0 running")
	s.expectReplicas("kept", "0: kept-0-g0@m1 1.0.0 running", "1: kept-1-g0@m1 1.0.0 running")
	if out, err := s.w.Run(t.Context(), "output", "-raw", "server"); err != nil || !strings.HasPrefix(out.Text, "cluster m1") {
		t.Errorf("the server is %q (%v)", out.Text, err)
	}

	s.do(s.Move(t.Context(), s.project, "spread-0-g0", "m3"))
	s.settled("after a replica was moved outside of Terraform")
	if s.apply(); !strings.Contains(s.replicas("spread"), "spread-0-g0@m3 1.0.0 running") {
		t.Errorf("after the move the replicas are %s", s.replicas("spread"))
	}

	config := webs("spread", 4, `cluster_group = "web"`) + webs("kept", 3, `deployment_mode = "standalone"`)
	s.write(config, `manager_group = "web"`)
	s.refused(`group "web" has 2 members (m1, m2)`)
	s.write(config, `manager_group = "attic"`)
	s.refused(`group "attic" has no member`)
	s.write(config + agents("agent", "agent/1.0.0", `cluster_group = "web"`))
	s.refused("Unexpected cluster_group")
}

func TestLabClusterSameConfigurationEverywhere(t *testing.T) {
	t.Parallel()
	cluster := newScene(t, "agent/1.0.0")
	single := lab.Attach(t)
	single.Image(t, "agent/1.0.0")
	alone := *cluster
	alone.w = cluster.w.In(t.TempDir())
	config := agents("agent", "agent/1.0.0")
	cluster.write(config)
	alone.do(alone.w.Write("main.tf", fmt.Sprintf("%s\nprovider \"homelabops\" {\n  address = \"unix://%s\"\n  project = %q\n}\n%s", required, single.Socket(), single.Project(t), config)))
	for name, s := range map[string]*scene{"cluster": cluster, "standalone": &alone} {
		s.apply()
		s.settled("the second time, " + name + ",")
		apps, err := s.w.Instances(t.Context())
		s.do(err)
		if got, want := len(apps["agent"]), map[string]int{"cluster": len(lab.FoundingMembers), "standalone": 1}[name]; got != want {
			t.Errorf("%s: there are %d replicas, want %d: %s", name, got, want, s.replicas("agent"))
		}
	}
}

func TestLabClusterTwoAppsAtOnceWithANewImage(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	image, fingerprint := s.ColdImage(t, "agent/1.0.0", "m2")
	second := strings.NewReplacer(`data "homelabops_nodes" "all" {}`, "", `"agent"`, `"generic-stateless"`, `health   = {`, `health   = { http = { port = 8080 },`).Replace(agents("probe", image))
	s.write(agents("scout", image) + second)
	start := time.Now()
	s.apply()
	s.timed("two Apps on three nodes, with an image that only one node has", start)
	s.settled("after the creation")
	if replicas := s.ImageMembers(fingerprint); !slices.Equal(replicas, lab.FoundingMembers) {
		t.Errorf("the image is on %v", replicas)
	}
	s.write(agents("scout", image) + second + strings.Replace(agents("rival", image), `data "homelabops_nodes" "all" {}`, "", 1))
	s.refused("Two Apps of the same type can't share a node")
}

func TestLabClusterNodesKnownAfterApply(t *testing.T) {
	t.Parallel()
	s := newScene(t, "agent/1.0.0")
	s.write("resource \"terraform_data\" \"first\" {}\n" + strings.Replace(agents("agent", "agent/1.0.0"), `"all" {}`, `"all" { depends_on = [terraform_data.first] }`, 1))
	out, err := s.w.Plan(t.Context())
	if err != nil || out.Code != 2 || !words("+ instances = (known after apply)").MatchString(strings.Join(strings.Fields(out.Text), " ")) {
		t.Errorf("plan: %v, code %d\n%s", err, out.Code, out.Text)
	}
	s.apply()
	s.settled("after the creation")
	s.expectReplicas("agent", "m1: agent-m1-g0@m1 1.0.0 running", "m2: agent-m2-g0@m2 1.0.0 running", "m3: agent-m3-g0@m3 1.0.0 running")
}

func TestLabClusterPerNodeAppIsRenamed(t *testing.T) {
	t.Parallel()
	s := newScene(t, "agent/1.0.0")
	s.write(agents("first", "agent/1.0.0"))
	s.apply()
	// Replace the resource block with another block. Terraform deletes the old App and creates the new App at the same time.
	s.write(agents("second", "agent/1.0.0"))
	s.expectChanges("with another resource", "first -m1", "first -m2", "first -m3", "second +m1", "second +m2", "second +m3")
	s.apply()
	s.settled("with another resource")
	// Rename the App. This forces a new resource.
	s.write(strings.Replace(agents("second", "agent/1.0.0"), `name     = "second"`, `name     = "third"`, 1))
	s.apply()
	s.settled("under another name")
	s.expectReplicas("third", "m1: third-m1-g0@m1 1.0.0 running", "m2: third-m2-g0@m2 1.0.0 running", "m3: third-m3-g0@m3 1.0.0 running")
}

func TestLabClusterSecondPlanOfEveryExampleIsEmpty(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"cluster/*/main.tf", "apps/agent-per-node/main.tf"} {
		examples, err := filepath.Glob("../../examples/" + pattern)
		if err != nil || len(examples) == 0 {
			t.Fatalf("no example matches %s: %v", pattern, err)
		}
		for _, example := range examples {
			t.Run(filepath.Base(filepath.Dir(example)), func(t *testing.T) {
				t.Parallel()
				text, err := os.ReadFile(example)
				if err != nil {
					t.Fatal(err)
				}
				s := newScene(t, "web/1.0.0", "agent/1.0.0")
				s.write(firstBlocks.ReplaceAllString(string(text), ""))
				s.apply()
				s.settled("the second time")
			})
		}
	}
}
