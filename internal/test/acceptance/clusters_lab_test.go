//go:build lab

package acceptance_test

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// TestOfficialClusterPerNodeApp follows an App and its network through the life of a cluster.
func TestOfficialClusterPerNodeApp(t *testing.T) {
	t.Parallel()
	s := newOrdinaryScene(t, "agent/1.0.0", "agent/1.1.0")
	const network, onNetwork = `resource "homelabops_network" "site" { name = "site" }`, "network = homelabops_network.site.name"
	config := func(version string) string { return network + agents("agent", "agent/"+version, onNetwork) }
	reaches := func(from, to string) {
		t.Helper()
		await(t, from+" reaches "+to, func() bool {
			_, err := s.Incus(t.Context(), "exec", from, "--", "timeout", "3", "wget", "-q", "-O", "-", "http://"+to+":8080/")
			return err == nil
		})
	}

	s.write(config("1.0.0"))
	s.apply()
	s.settled("after the creation")
	s.checkIdentity("1.0.0", 0, "m1", "m2", "m3")
	reaches("agent-m1-g0", "agent-m3-g0")

	t.Log("a link crashes")
	pid, err := strconv.Atoi(s.list("list", "site-link-m3", "--columns", "p"))
	s.do(err)
	s.do(syscall.Kill(pid, syscall.SIGKILL))
	crashed := time.Now()
	reaches("agent-m3-g0", "agent-m2-g0")
	s.timed("the link is back", crashed)
	s.settled("after the crash")

	t.Log("a node joins")
	_, err = s.Join(t.Context(), "m4")
	s.do(err)
	s.expectChanges("with a fourth node", "agent +m4", "site")
	s.apply()
	s.checkIdentity("1.0.0", 0, "m4")
	reaches("agent-m4-g0", "agent-m1-g0")

	t.Log("a node is off during an update and a creation")
	s.do(s.PowerOff(t.Context(), "m3"))
	s.waitUntilOffline("m3")
	withLate := config("1.1.0") + strings.Replace(webs("late", 1, onNetwork), "web/1.0.0", "agent/1.0.0", 1)
	s.write(withLate)
	s.apply()
	s.endFault("m3")
	reaches("agent-m3-g0", "late-g0")
	reaches("agent-m4-g1", "agent-m3-g0")
	s.expectChanges("after its return", "agent ~m3")
	s.apply()
	s.checkIdentity("1.1.0", 1, "m1", "m2", "m3", "m4")

	t.Log("a node leaves") // Incus removes no node that has instances
	s.write(strings.Replace(withLate, "data.homelabops_nodes.all.names", `setsubtract(data.homelabops_nodes.all.names, ["m4"])`, 1))
	s.expectChanges("without the fourth node", "agent -m4")
	s.apply()
	_, err = s.Incus(t.Context(), "delete", "--force", "site-link-m4")
	s.do(err)
	s.do(s.Remove(t.Context(), "m4"))
	s.write(withLate)
	s.expectChanges("after the fourth node was removed", "site")
	s.apply()
	s.settled("after that")
	reaches("agent-m1-g1", "agent-m3-g1")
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

func TestLabClusterPerNodeAppIsCreatedEverywhereAndRenamed(t *testing.T) {
	t.Parallel()
	s := newScene(t, "agent/1.0.0")
	const first = "resource \"terraform_data\" \"first\" {}\n"
	config := first + strings.Replace(agents("agent", "agent/1.0.0"), `"all" {}`, `"all" { depends_on = [terraform_data.first] }`, 1)
	s.write(config)
	out, err := s.w.Plan(t.Context())
	if err != nil || out.Code != 2 || !words("+ instances = (known after apply)").MatchString(strings.Join(strings.Fields(out.Text), " ")) {
		t.Errorf("plan: %v, code %d\n%s", err, out.Code, out.Text)
	}
	s.apply()
	s.settled("after the creation")
	s.expectReplicas("agent", "m1: agent-m1-g0@m1 1.0.0 running", "m2: agent-m2-g0@m2 1.0.0 running", "m3: agent-m3-g0@m3 1.0.0 running")
	hasOneAgentOnASingleServer(t, s, config)

	// Replace the resource block with another block. Terraform deletes the old App and creates the new App at the same time.
	s.write(first + agents("second", "agent/1.0.0"))
	s.expectChanges("with another resource", "agent -m1", "agent -m2", "agent -m3", "second +m1", "second +m2", "second +m3")
	s.apply()
	s.settled("with another resource")
	// Rename the App. This forces a new resource.
	s.write(strings.Replace(agents("second", "agent/1.0.0"), `name     = "second"`, `name     = "third"`, 1))
	s.apply()
	s.settled("under another name")
	s.expectReplicas("third", "m1: third-m1-g0@m1 1.0.0 running", "m2: third-m2-g0@m2 1.0.0 running", "m3: third-m3-g0@m3 1.0.0 running")
}

// hasOneAgentOnASingleServer applies the configuration of a cluster to a server without one.
func hasOneAgentOnASingleServer(t *testing.T, cluster *scene, config string) {
	single := newStageOn(t, lab.Attach(t), "agent/1.0.0")
	alone := *cluster
	alone.w = cluster.w.In(t.TempDir())
	alone.do(alone.w.Write("main.tf", single.provider()+config))
	alone.apply()
	alone.settled("on a single server")
	apps, err := alone.w.Instances(t.Context())
	alone.do(err)
	if len(apps["agent"]) != 1 {
		t.Errorf("a single server has the replicas %q, want one", alone.replicas("agent"))
	}
}

func TestLabClusterSecondPlanOfEveryExampleIsEmpty(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"cluster/*/main.tf", "apps/agent-per-node/main.tf"} {
		examples, err := filepath.Glob("../../../examples/" + pattern)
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
