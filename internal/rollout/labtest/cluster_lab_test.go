//go:build lab

package labtest_test

import (
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

func TestLabClusterVolumeStaysOnItsNode(t *testing.T) {
	c := lab.AttachCluster(t)
	c.Image(t, "web/1.0.0")
	c.Image(t, "web/1.1.0")
	client, err := incus.New(incus.Config{Address: "unix://" + c.Socket("m1"), Project: c.Project(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	types, err := renderer.NewRegistry(generic.Stateless{})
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
		Group:    "web",
		Rollout:  plan.Policy{MinHealthyTime: time.Second, HealthyDeadline: time.Minute, SettleTime: time.Second, AllowDowntime: true},
		Health:   plan.HealthChecks{Interval: 500 * time.Millisecond, Timeout: 2 * time.Second},
	}}
	result, err := b.Apply(t.Context(), rollouttest.ToCreate(b.desired))
	if err != nil {
		t.Fatal(err)
	}
	node := result.App.Replicas["0"].Active.Node
	b.sh(t, "web", "echo precious > /data/file && sync")
	if result, err = b.Apply(t.Context(), rollouttest.ToUpdate(b.to("1.1.0"))); err != nil {
		t.Fatal(err)
	}
	if i := result.App.Replicas["0"].Active; i.Node != node || b.sh(t, i.Name, "cat /data/file") != "precious" {
		t.Errorf("%s is on %s, want it on %s with its data unchanged", i.Name, i.Node, node)
	}

	// If the instance is deleted by hand, its replacement must start on the node that has the data, even if another node has
	// fewer replicas.
	op, err := client.UpdateInstanceState(t.Context(), "web", incus.InstanceStatePut{Action: "stop", Force: true})
	if err == nil {
		err = op.Wait(t.Context())
	}
	if err == nil {
		op, err = client.DeleteInstance(t.Context(), "web")
	}
	if err == nil {
		err = op.Wait(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	w := b.to("1.1.0")
	w.Prior.Generations = map[string]int{"0": 1}
	if result, err = b.Apply(t.Context(), rollouttest.ToUpdate(w)); err != nil {
		t.Fatal(err)
	}
	if i := result.App.Replicas["0"].Active; i.Node != node || b.sh(t, i.Name, "cat /data/file") != "precious" {
		t.Errorf("%s is on %s, want it on %s, where its data is", i.Name, i.Node, node)
	}

	if _, err := b.Destroy(t.Context(), "web", inventory.App{}); err != nil {
		t.Fatal(err)
	}
	if volumes, err := client.GetStoragePoolVolumes(t.Context(), c.Pool(), incus.AllNames); err != nil || len(volumes) > 0 {
		t.Errorf("volumes after the destroy: %v (%v), want none", volumes, err)
	}
}
