package stack

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

func TestWhichCopyOnAnotherNodeIsGivenUp(t *testing.T) {
	for _, c := range []struct {
		what, m2, placedOn string
		recorded, isNew    bool
		want               string
	}{
		{what: "nothing is to run on its offline node", m2: "offline", placedOn: "m1", want: "abandoned"},
		{what: "a service is to run there", m2: "offline", placedOn: "m2", want: "outage"},
		{what: "a new stack knows nothing of it", m2: "offline", placedOn: "m1", isNew: true, want: "outage"},
		{what: "it was given up, and its node is still away", m2: "offline", placedOn: "m1", recorded: true, want: "reserved"},
		{what: "it was given up, and its node is back", m2: "online", placedOn: "m1", recorded: true, want: "retired"},
		{what: "its node is evacuated", m2: "evacuated", placedOn: "m1", want: "deleted"},
		{what: "its node is no longer a member", m2: "no member", placedOn: "m1", want: "abandoned"},
	} {
		found := StrandedCopy{Abandoned: inventory.Abandoned{Node: "m2", Instances: []string{"shop-db"}}, WasAbandoned: c.recorded}
		change := &planner{}
		change.cluster = &Cluster{Nodes: []placement.Node{{Name: "m2", Status: app.NodeStatus(c.m2)}}, Copies: []StrandedCopy{found}}
		change.placement.Replicas = map[string]map[string]string{"db": {"0": c.placedOn}}
		if !c.isNew {
			change.priorState = &Prior{}
		}

		change.classifyCopies()

		got := fmt.Sprint(len(change.copiesToAbandon), len(change.abandonedNames), len(change.copiesToRetire), change.Outage != nil && change.Outage.Offline)
		want := map[string]string{
			"abandoned": "1 1 0 false", "reserved": "0 1 0 false", "retired": "0 0 1 false", "deleted": "1 0 1 false", "outage": "0 0 0 true",
		}[c.want]
		if got != want {
			t.Errorf("%s: abandoned, reserved, retired and outage are %s, want %s", c.what, got, want)
		}
	}
}

func TestWhenAnOutageAdvisesARestore(t *testing.T) {
	for _, c := range []struct {
		what, volumesOn, dataPlacedOn string
		advises                       bool
	}{
		{"the offline node has the volumes", "m2", "m2", true},
		{"another node has them", "m1", "m1", false},
		{"no service needs them any more", "m2", "m1", false},
		{"a folder keeps the stack there, and it has no volume", "", "m2", false},
	} {
		change := &planner{}
		change.priorState = &Prior{}
		change.cluster = &Cluster{DataNode: c.volumesOn, Nodes: []placement.Node{{Name: "m2", Status: app.NodeOffline}}, Copies: copyOn("m2")}
		change.placement = placement.Placement{DataNode: c.dataPlacedOn, Replicas: map[string]map[string]string{"web": {"0": "m2"}}}

		change.classifyCopies()

		if text := change.Outage.String(); strings.Contains(text, "backup.restore") != c.advises {
			t.Errorf("%s: it says %q", c.what, text)
		}
	}
}

func TestOutageSaysWhyADrainLeavesTheStackOnItsNode(t *testing.T) {
	for drained, want := range map[string]string{"m1": `drain_nodes = ["m2"]`, "m2": "the data of an evacuated node is not given up"} {
		change := &planner{}
		change.priorState = &Prior{}
		change.DrainNodes = []string{drained}
		change.cluster = &Cluster{DataNode: "m2", Nodes: []placement.Node{{Name: "m2", Status: app.NodeOffline, Evacuated: true}}, Copies: copyOn("m2")}
		change.placement = placement.Placement{DataNode: "m2", Replicas: map[string]map[string]string{"db": {"0": "m2"}}}

		change.classifyCopies()

		if text := change.Outage.String(); !strings.Contains(text, want) {
			t.Errorf("with %s drained, it says %q", drained, text)
		}
	}
}

func TestWhenTheDataOfAStackMoves(t *testing.T) {
	lost := func(node string) []StrandedCopy { return []StrandedCopy{{Abandoned: inventory.Abandoned{Node: node}}} }
	for _, c := range []struct {
		what     string
		cluster  *Cluster
		abandons []StrandedCopy
		moves    bool
	}{
		{"on a single server", nil, nil, false},
		{"without local volumes", &Cluster{}, nil, false},
		{"on their node", &Cluster{DataNode: "m1"}, nil, false},
		{"on another node", &Cluster{DataNode: "m2"}, nil, true},
		{"on a node that is given up", &Cluster{DataNode: "m2"}, lost("m2"), false},
		{"while a third node is given up", &Cluster{DataNode: "m2"}, lost("m3"), true},
	} {
		change := Change{appBuilder: appBuilder{cluster: c.cluster, placement: placement.Placement{DataNode: "m1"}}, copiesToAbandon: c.abandons}
		if got := change.movesData(); got != c.moves {
			t.Errorf("%s: the data moves: %t", c.what, got)
		}
	}
}
