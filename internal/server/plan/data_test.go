package plan

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestWhenRestorePointActs(t *testing.T) {
	replicas := func(restored ...string) inventory.App {
		seen := inventory.App{Replicas: map[string]*inventory.Replica{}}
		for n, point := range restored {
			seen.Replicas[fmt.Sprint(n)] = &inventory.Replica{Active: &inventory.Instance{Tags: app.Tags{Restored: point}}}
		}
		return seen
	}
	with := func(seen inventory.App, further inventory.Replica) inventory.App {
		seen.Replicas["9"] = &further
		return seen
	}
	retired := []*inventory.Instance{{}}

	for _, c := range []struct {
		what, now string
		prior     Prior
		seen      inventory.App
		acts      bool
	}{
		{"it is set", "g1", Prior{}, replicas(""), true},
		{"it has changed", "g1", Prior{RestorePoint: "g0"}, replicas("g0"), true},
		{"the instances are gone", "g1", Prior{}, replicas(), true},
		{"a replica has no instance", "g1", Prior{}, inventory.App{Replicas: map[string]*inventory.Replica{"0": {}}}, true},
		{"only one replica has returned", "g1", Prior{}, replicas("g1", ""), true},
		{"one has not, and has a leftover", "g1", Prior{}, with(replicas("g1"), inventory.Replica{Active: retired[0], Retired: retired}), true},
		{"one has lost its instance", "g1", Prior{}, with(replicas("g1"), inventory.Replica{}), true},
		{"only a leftover exists", "g1", Prior{}, with(replicas(), inventory.Replica{Retired: retired}), true},
		{"only the old cluster has had a replica", "g1", Prior{}, with(replicas("g1"), inventory.Replica{Retired: retired}), false},
		{"it has acted", "g1", Prior{RestorePoint: "g1"}, replicas(""), false},
		{"it has acted, but the state was not saved", "g1", Prior{}, replicas("g1", "g1"), false},
		{"the App is new", "g1", Prior{New: true}, replicas(), false},
		{"it is removed", "", Prior{RestorePoint: "g1"}, replicas("g1"), false},
	} {
		r := Request{DesiredState: DesiredState{RestorePoint: c.now}, Prior: c.prior}
		if got := r.GoesBackTo(c.seen); (got != "") != c.acts || r.isJoint(c.seen) != c.acts {
			t.Errorf("%s: it returns to %q, with all instances stopped: %t", c.what, got, r.isJoint(c.seen))
		}
	}
}

func TestServiceStopsWithItsStackUnlessItRolls(t *testing.T) {
	for strategy, rolls := range map[StackStrategy]bool{StackRecreate: false, StackReplace: false, StackRolling: true} {
		r := Request{Stack: strategy}
		r.App.Owner = "shop"
		if r.isJoint(inventory.App{}) == rolls {
			t.Errorf("it rolls: %t, and it stops with its stack: %[1]t", rolls)
		}
	}
}

func TestWhichVolumeOnlyOneInstanceMayHave(t *testing.T) {
	for v, exclusive := range map[renderer.Volume]bool{
		{}: true, {Shared: true}: true, {ShareSafe: "it locks"}: true, {Shared: true, ShareSafe: "it locks"}: false,
	} {
		if got := exclusiveOf(renderer.App{AppSpec: renderer.AppSpec{Volumes: []renderer.Volume{v}}}); (len(got) > 0) != exclusive {
			t.Errorf("%+v: got %q", v, got)
		}
	}
}

// The replica runs on m1, in the cluster group "old", and has its volume in the local pool "slow".
func TestWhichVolumeOfAReplicaMoves(t *testing.T) {
	for _, c := range []struct {
		what               string
		volume             renderer.Volume
		mounted            string // without one, its own volume
		node, group, stack string
		remote             bool // all nodes share the pool
		drained            bool // the replica has to leave m1
		want               string
	}{
		{what: "no change"},
		{what: "another pool", volume: renderer.Volume{Pool: "fast"}, want: "pool fast"},
		{what: "a later generation", volume: renderer.Volume{Pool: "fast"}, mounted: "web-0-data-g2", want: "pool fast"},
		{what: "another node", node: "m2", want: "pool slow on node m2"},
		{what: "its own node", node: "m1"},
		{what: "another group", group: "new", want: "pool slow on a node of cluster group new"},
		{what: "its own group", group: "old"},
		{what: "a drained node", drained: true, want: "pool slow on another node"},
		{what: "a drained node of its group", group: "old", drained: true, want: "pool slow on a node of cluster group old"},
		{what: "a pool that all nodes share", node: "m2", remote: true},
		{what: "that pool on a drained node", drained: true, remote: true},

		{what: "a shared volume", volume: renderer.Volume{Pool: "fast", Shared: true}, mounted: "web-data"},
		{what: "an existing volume", volume: renderer.Volume{Pool: "fast", Existing: "web-0-data"}},
		{what: "a volume that is not its own", volume: renderer.Volume{Pool: "fast"}, mounted: "other-g2"},
		{what: "one with a similar name", volume: renderer.Volume{Pool: "fast"}, mounted: "web-0-data-git"},
		{what: "a volume of a service", volume: renderer.Volume{Pool: "fast"}, stack: "shop"},
	} {
		c.volume.Name = "data"
		want := DesiredState{Group: c.group}
		want.App.AppSpec = renderer.AppSpec{Name: "web", Owner: c.stack, Volumes: []renderer.Volume{c.volume}}
		mount := inventory.Mount{Volume: cmp.Or(c.mounted, "web-0-data"), Pool: "slow", Local: !c.remote}
		task := Task{Current: &inventory.Instance{Node: "m1", Mounts: map[string]inventory.Mount{"data": mount}}}
		task.Replica.Key = "0"
		task.Replica.Node = c.node
		task.Leaves = c.drained
		seen := inventory.App{Nodes: map[string]app.NodeStatus{"m1": "online"}, Groups: map[string][]string{"m1": {"old"}}}

		got := ""
		for _, move := range DataMoves(seen, want, task) {
			got += move.Route()
		}
		if (got == "") != (c.want == "") || (got != "" && got != "from pool slow on node m1 to "+c.want) {
			t.Errorf("%s: it moves %q, want %q", c.what, got, c.want)
		}
	}
}
