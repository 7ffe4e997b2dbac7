package placement_test

import (
	"cmp"
	"strconv"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

func TestWhereReplicasGoIfANodeIsDrained(t *testing.T) {
	t.Parallel()
	const spread, onM3 = "m1 m2 m3", "m3"
	local := []string{placement.LocalDataTie}
	for _, c := range []struct {
		what     string
		service  placement.Service
		present  string
		m3       app.NodeStatus
		restores bool
		lost     bool
		isOff    bool // it was evacuated, and is offline
		isKept   bool // drain_nodes doesn't have it
		want     string
	}{
		{what: "replicas", present: spread, want: "m1 m2 m1"},
		{what: "one for each node", service: placement.Service{Rules: placement.Rules{MaxPerNode: 1}}, present: spread, want: spread},
		{what: "the same without the node", service: placement.Service{Rules: placement.Rules{MaxPerNode: 1}}, present: spread,
			m3: app.NodeOffline, lost: true, want: "m1 m2 -"},
		{what: "data", service: placement.Service{Ties: local}, present: onM3, want: "m1"},
		{what: "a folder", service: placement.Service{Ties: local, IsNodeBound: true}, present: onM3, want: onM3},
		{what: "data on an evacuated node", service: placement.Service{Ties: local}, present: onM3, m3: app.NodeEvacuated, restores: true, want: onM3},
		{what: "data on a dead node", service: placement.Service{Ties: local}, present: onM3, m3: app.NodeOffline, lost: true, want: onM3},
		{what: "the same with a backup", service: placement.Service{Ties: local}, present: onM3, m3: app.NodeOffline, restores: true, want: "m1"},
		{what: "the same after an evacuation", service: placement.Service{Ties: local}, present: onM3, m3: app.NodeOffline, isOff: true,
			restores: true, want: onM3},
		{what: "data on a node that isn't drained", service: placement.Service{Ties: local}, present: onM3, isKept: true, want: onM3},
		{what: "data on a node that has left the cluster", service: placement.Service{Ties: local}, present: "m9", want: "m1"},
		{what: "another tie on an evacuated node", service: placement.Service{Ties: []string{"a network"}}, present: onM3, m3: app.NodeEvacuated, want: "m1"},
	} {
		s := placement.Stack{Drained: []string{"m3", "m9"}, CanRestore: c.restores, Nodes: []placement.Node{
			{Name: "m1", Status: app.NodeOnline}, {Name: "m2", Status: app.NodeOnline}, {Name: "m3", Status: cmp.Or(c.m3, app.NodeOnline)},
		}}
		s.Nodes[2].Evacuated = c.isOff
		if c.isKept {
			s.Drained = nil
		}
		if c.lost {
			s.Lost = s.Drained
		}
		c.service.Name = "s"
		c.service.CurrentNodes = map[string]string{}
		for n, node := range strings.Fields(c.present) {
			c.service.CurrentNodes[strconv.Itoa(n)] = node
			c.service.Replicas++
		}
		s.Services = []placement.Service{c.service}

		p, err := s.Place()
		var got []string
		for n := range c.service.Replicas {
			got = append(got, cmp.Or(p.Replicas["s"][strconv.Itoa(n)], "-"))
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: the nodes are %v, want %s. Error: %v", c.what, got, c.want, err)
		}
	}
}
