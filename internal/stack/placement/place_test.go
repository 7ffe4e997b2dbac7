package placement_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

func constraint(t *testing.T, text string) placement.Constraint {
	t.Helper()
	c, err := placement.ParseConstraint(text)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestConstraintsCompareAsInDockerSwarm(t *testing.T) {
	node := placement.Node{Name: "m2", Architecture: "x86_64", Labels: map[string]string{"disk": "ssd"}}
	for text, want := range map[string]bool{
		"node.hostname==M2": true, "node.hostname != m2": false, "node.role == worker": true, "node.role == manager": false,
		"node.labels.disk == ssd": true, "node.labels.gpu != yes": true, "node.labels.gpu == yes": false,
		"node.platform.arch == amd64": true, "node.platform.arch == aarch64": false, "node.platform.os == linux": true,
	} {
		if constraint(t, text).Allows(node) != want {
			t.Errorf("%s is not %t", text, want)
		}
	}
	for text, want := range map[string]string{"node.role == boss": "unknown role", "node.labels. == x": "unknown key", "node.hostname ==": "is not KEY"} {
		if _, err := placement.ParseConstraint(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s gives %v", text, err)
		}
	}
}

func anyStack(t *testing.T, dice *rand.Rand) placement.Stack {
	t.Helper()
	pick := func(all ...string) string { return all[dice.IntN(len(all))] }
	var s placement.Stack
	for n := range 1 + dice.IntN(4) {
		s.Nodes = append(s.Nodes, placement.Node{
			Name: fmt.Sprint("m", n), Manager: n == 0, Status: app.NodeStatus(pick("online", "online", "offline")),
			Labels: map[string]string{"disk": pick("ssd", "hdd")},
		})
	}
	for n := range 1 + dice.IntN(4) {
		service := placement.Service{Name: fmt.Sprint("s", n), Replicas: 1 + dice.IntN(5), Ties: strings.Fields(pick("", "", "", "a", "b", "a b"))}
		service.MaxPerNode = dice.IntN(2) * dice.IntN(4)
		service.Global = dice.IntN(6) == 0
		if text := pick("", "", "node.role == worker", "node.labels.disk == ssd", "node.hostname != m1"); text != "" {
			service.Constraints = []placement.Constraint{constraint(t, text)}
		}
		s.Services = append(s.Services, service)
	}
	return s
}

// brokenRule returns what is wrong with the placement of a new stack; empty if nothing is.
func brokenRule(s placement.Stack, p placement.Placement) string {
	tied := map[string]string{}
	for _, service := range s.Services {
		nodes := slices.Collect(maps.Values(p.Replicas[service.Name]))
		if !service.Global && len(nodes) != service.Replicas {
			return "the number of replicas"
		}
		var counts []int
		for _, node := range s.Nodes {
			count := len(slices.DeleteFunc(slices.Clone(nodes), func(name string) bool { return name != node.Name }))
			switch open := node.Online() && service.Allows(node); {
			case !open && count > 0:
				return "a constraint"
			case open && service.Global && count != 1:
				return "mode: global"
			case service.MaxPerNode > 0 && count > service.MaxPerNode:
				return "max_replicas_per_node"
			case open:
				counts = append(counts, count)
			}
		}
		if len(service.Ties) == 0 && slices.Max(counts) > slices.Min(counts)+1 {
			return "the even spread"
		}
		for _, tie := range service.Ties {
			if len(p.NodesOf(service.Name)) > 1 || (tied[tie] != "" && tied[tie] != nodes[0]) {
				return "a tie"
			}
			tied[tie] = nodes[0]
		}
	}
	return ""
}

func TestPlacementKeepsAllRulesAndStaysWhenNodesGoOffOrComeBack(t *testing.T) {
	dice, placed := rand.New(rand.NewPCG(uint64(sample.Seed()), 0)), 0
	for range 2000 {
		s := anyStack(t, dice)
		first, err := s.Place()
		if err != nil {
			continue
		}
		placed++
		if rule := brokenRule(s, first); rule != "" {
			t.Fatalf("SEED=%d breaks %s: %+v gets %+v", sample.Seed(), rule, s, first)
		}
		s.DataNode = first.DataNode
		s.Services = slices.Clone(s.Services)
		for n, service := range s.Services {
			s.Services[n].CurrentNodes = first.Replicas[service.Name]
		}
		for n := range s.Nodes {
			s.Nodes[n].Status = []app.NodeStatus{app.NodeOnline, app.NodeOffline}[dice.IntN(2)]
		}
		second, err := s.Place()
		for _, service := range s.Services {
			if err != nil || (!service.Global && !reflect.DeepEqual(second.Replicas[service.Name], service.CurrentNodes)) {
				t.Fatalf("SEED=%d moves %s: %+v gets %+v: %v", sample.Seed(), service.Name, s, second, err)
			}
		}
	}
	if placed < 200 {
		t.Errorf("only %d stacks could be placed", placed)
	}
}
