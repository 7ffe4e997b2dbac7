package site

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func TestPlace(t *testing.T) {
	at := Site{Fleet: fleet.Fleet{Mode: fleet.Cluster, Nodes: []fleet.Node{
		{Name: "m1", Status: app.NodeOnline, Groups: []string{"web"}},
		{Name: "m2", Status: app.NodeOnline, Groups: []string{"web"}},
		{Name: "m3", Status: app.NodeOnline},
		{Name: "m4", Status: "offline", Groups: []string{"web", "down"}},
	}}}
	create := func(key, pinned string) plan.Task {
		return plan.Task{Action: plan.Create, Replica: app.Replica{Key: key, Node: pinned}}
	}
	replace := func(key, node string) plan.Task {
		return plan.Task{Action: plan.Replace, Replica: app.Replica{Key: key}, Current: &inventory.Instance{Node: node}}
	}
	for name, tc := range map[string]struct {
		group string
		tasks []plan.Task
		data  map[string]string
		want  string // the nodes, or a part of the error
	}{
		"new replicas are spread":        {"", []plan.Task{create("0", ""), create("1", ""), create("2", "")}, nil, "map[0:m1 1:m2 2:m3]"},
		"only over their group":          {"web", []plan.Task{create("0", ""), create("1", ""), create("2", "")}, nil, "map[0:m1 1:m2 2:m1]"},
		"a pinned replica":               {"web", []plan.Task{create("0", "m3")}, nil, "map[0:m3]"},
		"a replaced replica stays":       {"", []plan.Task{create("0", ""), replace("1", "m1")}, nil, "map[0:m2 1:m1]"},
		"unless it is outside its group": {"web", []plan.Task{replace("0", "m3")}, nil, "map[0:m1]"},
		"a new replica follows its data": {"", []plan.Task{create("0", "")}, map[string]string{"0": "m3"}, "map[0:m3]"},
		"its data is on an offline node": {"", []plan.Task{create("0", "")}, map[string]string{"0": "m4"}, "in a local volume on node m4"},
		"no node of the group is online": {"down", []plan.Task{create("0", "")}, nil, `no node for replica "0" is online`},
	} {
		nodes, err := at.Place(tc.group, plan.Plan{Tasks: tc.tasks}, tc.data)
		if got := fmt.Sprint(nodes, err); !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
}
