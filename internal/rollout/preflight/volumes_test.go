package preflight

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestWhichChangeLeavesAVolumeBehind(t *testing.T) {
	const inPool, onNode = "can't be moved out of pool", "its data would stay behind"
	type edit = func(*PlannedChange, *plan.Task)
	var (
		otherPool = func(c *PlannedChange, _ *plan.Task) { c.Want.App.Volumes[0].Pool = "fast" }
		samePool  = func(c *PlannedChange, _ *plan.Task) { c.Want.App.Volumes[0].Pool = "default" }
		existing  = func(c *PlannedChange, _ *plan.Task) { c.Want.App.Volumes[0].Existing = "photos" }
		service   = func(c *PlannedChange, _ *plan.Task) { c.Want.App.Owner = "shop" }
		cluster   = func(c *PlannedChange, _ *plan.Task) { c.Plan.Class = app.QuorumMember }
		dropped   = func(c *PlannedChange, _ *plan.Task) { c.Want.App.Volumes = nil }
		device    = func(c *PlannedChange, _ *plan.Task) { c.Want.App.Devices = map[string]map[string]string{"data": {}} }
		otherNode = func(_ *PlannedChange, t *plan.Task) { t.Replica.Node = "m2" }
		copied    = func(_ *PlannedChange, t *plan.Task) { t.Data = []plan.DataMove{{Volume: "data"}} }
		remote    = func(_ *PlannedChange, t *plan.Task) { t.Current.Mounts["data"] = inventory.Mount{Pool: "default"} }
		added     = func(_ *PlannedChange, t *plan.Task) { t.Current.Mounts = nil }
		first     = func(_ *PlannedChange, t *plan.Task) { t.Current = nil }
		removed   = func(_ *PlannedChange, t *plan.Task) { t.Action = plan.Remove }
		inPlace   = func(_ *PlannedChange, t *plan.Task) { t.Action = plan.Update }
	)

	for _, c := range []struct {
		what  string
		edits []edit
		want  string
	}{
		{"an update", nil, ""},
		{"its pool is named", []edit{samePool}, ""},
		{"another pool", []edit{otherPool}, inPool},
		{"another pool, with a copy", []edit{otherPool, copied}, ""},
		{"another pool of an existing volume", []edit{otherPool, existing}, ""},
		{"a new volume", []edit{otherPool, added}, ""},
		{"a new replica", []edit{otherPool, first}, ""},
		{"a removed replica", []edit{otherPool, removed}, ""},

		{"another node", []edit{otherNode}, "volume \"data\" of replica \"0\" is on node m1 in local pool \"default\", but the replica moves to node m2"},
		{"another node, with a copy", []edit{otherNode, copied}, ""},
		{"another node, on a remote pool", []edit{otherNode, remote}, ""},
		{"another node, without a new instance", []edit{otherNode, inPlace}, ""},
		{"a member of a cluster gets its data from the others", []edit{otherNode, cluster}, ""},
		{"a stack moves its volumes", []edit{otherNode, service}, ""},
		{"but no external one", []edit{otherNode, service, existing}, onNode},
		{"a volume in devices", []edit{otherNode, dropped, device}, onNode},
		{"one on a remote pool", []edit{otherNode, dropped, device, remote}, ""},
		{"a device that only tunes a volume", []edit{otherNode, copied, device}, ""},
		{"a volume that is no longer wanted", []edit{otherNode, dropped}, ""},
		{"a group without its node", []edit{func(c *PlannedChange, _ *plan.Task) { c.Want.Group = "fast" }}, "does not have that node"},
	} {
		subject := PlannedChange{Plan: plan.Plan{Class: app.ExclusiveHolder}}
		subject.Seen = inventory.App{Nodes: map[string]app.NodeStatus{"m1": app.NodeOnline}, Groups: map[string][]string{}}
		subject.Want.App.Volumes = []renderer.Volume{{Name: "data"}}
		task := plan.Task{Action: plan.Replace, Replica: app.Replica{Key: "0"}}
		task.Current = &inventory.Instance{Node: "m1", Mounts: map[string]inventory.Mount{"data": {Pool: "default", Local: true}}}
		for _, edit := range c.edits {
			edit(&subject, &task)
		}

		err := inventory.Errors(subject.dataProblems(task))
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.what, err, c.want)
		}
	}
}

func TestWhenANewReplicaWouldMissItsKeptData(t *testing.T) {
	type places = []inventory.Location
	for _, c := range []struct {
		data   places
		node   string
		misses bool
	}{
		{nil, "m1", false},
		{places{{Pool: "default", Node: "m1"}}, "m1", false},
		{places{{Pool: "default", Node: "m2"}}, "", false},
		{places{{Pool: "default"}}, "m1", false},
		{places{{Pool: "default", Node: "m2"}}, "m1", true},
		{places{{Pool: "fast", Node: "m1"}}, "m1", true},
	} {
		if got := isOnlyElsewhere(c.data, inventory.Location{Pool: "default", Node: c.node}); got != c.misses {
			t.Errorf("with data in %v, a replica on node %q misses it: %t", c.data, c.node, got)
		}
	}
}

func TestWhichKeptVolumeANewReplicaIsRefusedFor(t *testing.T) {
	client := incustest.New(incustest.WithPool("fast", "btrfs")).Client(t)
	kept := incus.StorageVolume{Name: "web-0-data", Config: map[string]string{app.KeyApp: "web", app.KeyReplica: "0", app.KeyVolume: "data"}}
	if err := client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, kept); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		pool  string
		reach fleet.Reach
		want  string
	}{
		{incustest.DefaultPool, fleet.Local, ""},
		{"fast", fleet.Local, "would be created empty in pool fast on node m1."},
		{"fast", fleet.EveryNode, "would be created empty in pool fast."},
	} {
		store := &volume.Store{Env: volume.Env{Incus: client}, App: "web", Volumes: []renderer.Volume{{Name: "data", Pool: c.pool}}}
		subject := PlannedChange{Volumes: store}
		subject.Site.Pools = []fleet.Pool{{Name: c.pool, Reach: c.reach}}

		found, err := subject.dataElsewhere(t.Context(), plan.Task{Action: plan.Create, Replica: app.Replica{Key: "0", Node: "m1"}})
		if got := strings.ReplaceAll(fmt.Sprint(found), `"`, ""); err != nil || (len(found) == 0) != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %v, %v", c, found, err)
		}
	}
}
