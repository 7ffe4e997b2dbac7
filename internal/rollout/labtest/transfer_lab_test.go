//go:build lab

package labtest_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/machine"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// volumesIn returns the custom volumes in the given pools, as "pool/name".
func volumesIn(t *testing.T, client *incus.Client, pools ...string) []string {
	t.Helper()
	all := []string{}
	for _, pool := range pools {
		volumes, err := rollouttest.VolumesIn(t.Context(), client, pool)
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range volumes {
			all = append(all, pool+"/"+v.Name)
		}
	}
	return all
}

// movesToOtherPools needs version 1.1.0 of the notes in the first of three pools.
func movesToOtherPools(t *testing.T, p *volumeBench, pools []string) {
	table := func() string {
		return p.ask(t, http.MethodGet, "count", "") + " rows with the sum " + p.ask(t, http.MethodGet, "sum", "")
	}
	before := table()
	holds := func(pool string) {
		t.Helper()
		if got := table(); got != before {
			t.Errorf("the table has %s, want %s", got, before)
		}
		if got := strings.Join(volumesIn(t, p.client, pools...), " "); got != pool+"/web-0-data" {
			t.Errorf("the volumes are %s, want only one, in %s", got, pool)
		}
	}
	holds(pools[0])
	setPool := func(pool string) {
		p.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/var/lib/app", Size: "64MiB", Pool: pool}}
	}
	move := func(pool, image, version, want string) {
		t.Helper()
		setPool(pool)
		var result rollout.Result
		seen := p.outage("", func() { result = p.succeeded(t, want)(p.to(t, image, version)) })
		p.checkDowntime(t, "to pool "+pool, result, seen)
		t.Logf("%s\n%s\nwarnings: %v", result.Plan.Downtime, strings.Join(result.Plan.Describe(), "\n"), result.Warnings)
		holds(pool)
		again, err := p.to(t, image, version)
		if err != nil || !again.Plan.Empty() {
			t.Errorf("the plan of another apply is %v (%v), want none", again.Plan.Describe(), err)
		}
	}
	// Move to a pool with another driver, then to a third pool together with another version.
	move(pools[1], "notes/1.1.0", "1.1.0", "web active 1.1.0 running")
	move(pools[2], "notes/1.0.0", "1.0.0", "web active 1.0.0 running")

	// The next version damages the data on the copied volume and never becomes healthy.
	setPool(pools[0])
	p.desired.Rollout.HealthyDeadline = 8 * time.Second
	result, err := p.to(t, "notes/2.0.0-corrupt", "2.0.0")
	if !errors.Is(err, rollout.ErrRolledBack) || !failedGate(err, status500) || state(result.App) != "web active 1.0.0 running" {
		t.Errorf("after the failed move: %s: %v", state(result.App), err)
	}
	holds(pools[2])
}

// clusterBench returns a bench on a real Incus cluster, for an App whose volume is local to one node.
func clusterBench(t *testing.T, c *lab.Cluster) *bench {
	t.Helper()
	c.Image(t, "web/1.0.0")
	c.Image(t, "web/1.1.0")
	c.Image(t, "web/2.0.0-bad")
	client, err := incus.New(incus.Config{Address: "unix://" + c.Socket("m1"), Project: c.Project(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	types, err := renderer.NewRegistry(generic.Stateless{}, machine.Renderer{})
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{client: client, Engine: &rollout.Engine{Incus: client, Types: types, Look: &probe.Prober{Server: client}, Clock: retry.SystemClock{}, Locks: &rollout.Locks{}}}
	b.desired = plan.Request{DesiredState: plan.DesiredState{
		App: renderer.App{AppSpec: renderer.AppSpec{
			Name: "web", Type: "generic-stateless", Image: "web/1.0.0", Version: "1.0.0", Replicas: 1, Profiles: []string{"default"},
			Health:  &renderer.Health{HTTP: &renderer.HTTPProbe{Port: 8080, Path: "/"}},
			Volumes: []renderer.Volume{{Name: "data", Path: "/data", Local: true, Discard: true}},
		}},
		Replicas: app.Replicas{Count: 1},
		Rollout:  plan.Policy{MinHealthyTime: time.Second, HealthyDeadline: time.Minute, SettleTime: time.Second, AllowDowntime: true},
		Health:   plan.HealthChecks{Interval: 500 * time.Millisecond, Timeout: 2 * time.Second},
	}}
	return b
}

// fillRows writes a thousand rows to a file on an instance's volume. It returns the file's checksum and attributes.
func (b *bench) fillRows(t *testing.T, instance string) string {
	t.Helper()
	return b.sh(t, instance, "i=0; while [ $i -lt 1000 ]; do i=$((i+1)); echo row $i; done > /data/rows; sync; sha256sum /data/rows; ls -ln /data/rows")
}

// rows returns the checksum and attributes of the file that fillRows wrote.
func (b *bench) rows(t *testing.T, instance string) string {
	t.Helper()
	return b.sh(t, instance, "sha256sum /data/rows; ls -ln /data/rows")
}

func TestLabClusterVolumeMovesWithItsApp(t *testing.T) {
	t.Parallel()
	c := lab.AttachCluster(t)
	b := clusterBench(t, c)
	b.desired.Group = "manager" // contains only m1
	if _, err := b.Apply(t.Context(), rollouttest.ToCreate(b.desired)); err != nil {
		t.Fatal(err)
	}
	want := b.fillRows(t, "web")
	// The node m1 is also in the group web, so the replica must stay there.
	b.desired.Group = "web"
	result, err := b.Apply(t.Context(), rollouttest.ToUpdate(b.to("1.1.0")))
	if err != nil || result.App.Replicas["0"].Active.Node != "m1" || len(result.Plan.Data()) > 0 {
		t.Fatalf("after the upgrade: %s on %s (%v), want it on m1 without a move of its data", state(result.App), result.App.Replicas["0"].Active.Node, err)
	}
	if got := b.rows(t, "web"); got != want {
		t.Errorf("after the upgrade, web has %q, want %q", got, want)
	}
	// If the App is pinned to another node, the replica must move.
	b.desired.Group, b.desired.Node = "", "m3"
	result, err = b.Apply(t.Context(), rollouttest.ToUpdate(b.to("1.0.0")))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s\n%s\ndowntime %s, warnings %v", result.Plan.Downtime, strings.Join(result.Plan.Describe(), "\n"),
		result.Downtime["0"].Round(time.Millisecond), result.Warnings)
	if i := result.App.Replicas["0"].Active; i.Node != "m3" || b.rows(t, i.Name) != want {
		t.Errorf("%s on %s has %q, want %q", i.Name, i.Node, b.rows(t, i.Name), want)
	}
	// The replacement of a deleted instance must start on the node that has the data, although any node is allowed.
	_, err = c.Incus(t.Context(), "delete", "--force", "web", "--project", b.client.Project())
	must(t, err)
	repair := b.to("1.0.0")
	repair.Node = ""
	repair.Prior.Generations = map[string]int{"0": 2}
	result, err = b.Apply(t.Context(), rollouttest.ToUpdate(repair))
	must(t, err)
	if i := result.App.Replicas["0"].Active; i.Node != "m3" || b.rows(t, i.Name) != want {
		t.Errorf("%s is on %s, want it on m3, where its data is", i.Name, i.Node)
	}
	// If the configured cluster group doesn't contain the replica's node, the replica must move.
	b.desired.Group, b.desired.Node = "web", ""
	result, err = b.Apply(t.Context(), rollouttest.ToUpdate(b.to("1.1.0")))
	if err != nil {
		t.Fatal(err)
	}
	i := result.App.Replicas["0"].Active
	if i.Node == "m3" || b.rows(t, i.Name) != want {
		t.Errorf("%s on %s has %q, want %q", i.Name, i.Node, b.rows(t, i.Name), want)
	}
	volumes, err := b.client.GetStoragePoolVolumes(t.Context(), c.Pool(), incus.AllNames)
	if err != nil || len(volumes) != 1 || volumes[0].Location != i.Node {
		t.Errorf("unexpected volumes: %+v (%v)", volumes, err)
	}
	if again, err := b.Apply(t.Context(), rollouttest.ToUpdate(b.to("1.1.0"))); err != nil || !again.Plan.Empty() {
		t.Errorf("the plan of another apply is %v (%v), want none", again.Plan.Describe(), err)
	}
	// If the version on the new node never becomes healthy, the replica must stay on its node.
	bad := b.to("2.0.0-bad")
	bad.Group, bad.Node, bad.Rollout.HealthyDeadline = "", "m3", 8*time.Second
	result, err = b.Apply(t.Context(), rollouttest.ToUpdate(bad))
	if !failedGate(err, status500) {
		t.Errorf("want a health gate that failed with status 500, got: %v", err)
	}
	if got := result.App.Replicas["0"].Active; !errors.Is(err, rollout.ErrRolledBack) || got.Name != i.Name || got.Node != i.Node || b.rows(t, i.Name) != want {
		t.Errorf("after the failed move: %s on %s: %v", got.Name, got.Node, err)
	}
	volumes, err = b.client.GetStoragePoolVolumes(t.Context(), c.Pool(), incus.AllNames)
	nodes := map[bool]string{} // a spare volume has what the failed version has written
	for _, v := range volumes {
		nodes[rollouttest.IsSpare(v)] += v.Location
	}
	if err != nil || nodes[false] != i.Node || nodes[true] != "m3" {
		t.Errorf("unexpected volumes: %+v (%v)", volumes, err)
	}
	_, err = b.Destroy(t.Context(), "web", inventory.App{})
	must(t, err)
	volumes, err = b.client.GetStoragePoolVolumes(t.Context(), c.Pool(), incus.AllNames)
	if err != nil || len(volumes) != 1 || !rollouttest.IsSpare(volumes[0]) {
		t.Errorf("volumes after the destroy: %v (%v), want only the spare one", volumes, err)
	}
}

func TestLabClusterInstanceMovesToAnotherNode(t *testing.T) {
	t.Parallel()
	c := lab.AttachCluster(t)
	b := clusterBench(t, c)
	b.desired.FixedName, b.desired.App.Name, b.desired.App.Type, b.desired.Node = true, "nas", machine.TypeName, "m1"
	b.desired.Rollout.Accepted.Discard = []string{"/"}
	if _, err := b.Apply(t.Context(), rollouttest.ToCreate(b.desired)); err != nil {
		t.Fatal(err)
	}
	want := b.fillRows(t, "nas")
	b.desired.Node, b.desired.Prior.Node = "m2", "m1"
	result, err := b.Apply(t.Context(), rollouttest.ToUpdate(b.desired))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s\ndowntime %s", result.Plan.Downtime, result.Downtime["0"].Round(time.Millisecond))
	if i := result.App.Replicas["0"].Active; i.Name != "nas" || i.Node != "m2" || b.rows(t, "nas") != want {
		t.Errorf("%s on %s has %q, want %q", i.Name, i.Node, b.rows(t, i.Name), want)
	}
	volumes, err := b.client.GetStoragePoolVolumes(t.Context(), c.Pool(), incus.AllNames)
	if err != nil || len(volumes) != 1 || volumes[0].Location != "m2" || volumes[0].Name != "nas-data" {
		t.Errorf("unexpected volumes: %+v (%v)", volumes, err)
	}
	b.desired.Prior.Node = "m2"
	if again, err := b.Apply(t.Context(), rollouttest.ToUpdate(b.desired)); err != nil || !again.Plan.Empty() {
		t.Errorf("the plan of another apply is %v (%v), want none", again.Plan.Describe(), err)
	}
}
