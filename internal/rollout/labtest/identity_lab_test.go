//go:build lab

package labtest_test

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/agent"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

func newAgentBench(t *testing.T, replicas int) *bench {
	t.Helper()
	l := lab.Attach(t)
	for _, alias := range []string{"agent/1.0.0", "agent/1.1.0", "agent/2.0.0-bad"} {
		l.Image(t, alias)
	}
	b := newBench(t, l, replicas)
	types, err := renderer.NewRegistry(agent.Renderer{})
	if err != nil {
		t.Fatal(err)
	}
	b.Types = types
	params, problems := renderer.CheckParams(agent.Renderer{}.Type().Params, map[string]any{"heartbeat_max_age": "4s"})
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	b.desired.Endpoint = nil
	b.desired.App = renderer.App{AppSpec: renderer.AppSpec{
		Name: "scout", Type: "agent", Image: "agent/1.0.0", Version: "1.0.0", Replicas: replicas, Profiles: []string{"default"}, Params: params,
	}}
	return b
}

func (b *bench) toAgent(version string) plan.Request {
	w := b.desired
	w.App.Image, w.App.Version = "agent/"+version, version
	return w
}

// checkIdentities checks that each instance has its own name, node and replica in its environment.
func checkIdentities(t *testing.T, o inventory.App) {
	t.Helper()
	for _, i := range o.Instances() {
		response, err := http.Get("http://" + net.JoinHostPort(i.IPv4, "8080") + "/identity")
		if err != nil {
			t.Fatal(err)
		}
		identity, err := io.ReadAll(response.Body)
		_ = response.Body.Close()
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range []string{"AGENT_INSTANCE_NAME=" + i.Name, "AGENT_NODE_NAME=" + i.Node, "HOMELABOPS_INSTANCE=" + i.Name, "HOMELABOPS_REPLICA=" + i.Tags.Replica} {
			if i.Node == "" || !strings.Contains("\n"+string(identity), "\n"+line+"\n") {
				t.Errorf("%s on %s has the environment %q, which lacks %q", i.Name, i.Node, identity, line)
			}
		}
	}
}

func TestLabEachAgentHasItsIdentityInItsEnvironment(t *testing.T) {
	t.Parallel()
	b := newAgentBench(t, 2)
	created, err := b.Apply(t.Context(), rollouttest.ToCreate(b.desired))
	if err != nil {
		t.Fatal(err)
	}
	checkIdentities(t, created.App)

	upgraded, err := b.Apply(t.Context(), rollouttest.ToUpdate(b.toAgent("1.1.0")))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := state(upgraded.App), "scout-0-g1 active 1.1.0 running; scout-1-g1 active 1.1.0 running"; got != want {
		t.Errorf("after the upgrade: %s, want %s", got, want)
	}
	checkIdentities(t, upgraded.App)

	again, err := b.Apply(t.Context(), rollouttest.ToUpdateFrom("1.1.0", b.toAgent("1.1.0")))
	if err != nil || state(again.App) != state(upgraded.App) {
		t.Errorf("a second apply ended with %s, %v, want no change", state(again.App), err)
	}

	failed, err := b.Apply(t.Context(), rollouttest.ToUpdateFrom("1.1.0", b.toAgent("2.0.0-bad")))
	if !errors.Is(err, rollout.ErrRolledBack) || !strings.Contains(err.Error(), "no heartbeat") {
		t.Errorf("want a rollback because of the missing heartbeat, got: %v", err)
	}
	if got := state(failed.App); got != state(upgraded.App) {
		t.Errorf("after the failed upgrade: %s, want no change", got)
	}
}
