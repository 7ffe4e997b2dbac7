//go:build lab

package labtest_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

func TestLabGroupGoesBackOrIsCommittedAsAWhole(t *testing.T) {
	b := newBench(t, lab.Attach(t), 1)
	b.desired.Endpoint, b.desired.Rollout.AllowDowntime = nil, true
	b.desired.Rollout.MinHealthyTime, b.desired.Rollout.SettleTime = 0, 0
	b.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data", Discard: true}}
	names := []string{"db", "shop"}
	request := func(name, version string) plan.Request {
		want := b.to(version)
		want.App.Name = name
		return want
	}
	expect := func(when, version, data string) {
		t.Helper()
		for _, name := range names {
			seen, err := b.Observe(t.Context(), name, inventory.App{})
			if want := name + " active " + version + " running"; err != nil || state(seen) != want {
				t.Fatalf("%s: %s (%v), want %s", when, state(seen), err, want)
			}
			if got := b.sh(t, name, "cat /data/file"); got != data {
				t.Errorf("%s: %s has the data %q, want %q", when, name, got, data)
			}
		}
	}
	write := func(data string, instances ...string) {
		for _, name := range instances {
			b.sh(t, name, "echo "+data+" > /data/file && sync")
		}
	}
	_, err := b.ApplyGroup(t.Context(), []plan.Request{rollouttest.ToCreate(request("db", "1.0.0")), rollouttest.ToCreate(request("shop", "1.0.0"))})
	if err != nil {
		t.Fatal(err)
	}
	write("old", names...)

	failing := *b.Engine
	failing.Log = func(ctx context.Context, message string, _ map[string]any) {
		if rollout.LogPrefix(ctx)+message == "shop: create the new instance shop" {
			write("migrated", "db")
		}
	}
	_, err = failing.ApplyGroup(t.Context(), []plan.Request{request("db", "1.1.0"), request("shop", "2.0.1-dead")})
	if t.Log(err); !errors.Is(err, rollout.ErrRolledBack) {
		t.Fatalf("want a rollback, got: %v", err)
	}
	expect("after the rollback", "1.0.0", "old")

	// From one of the two writes that record the commit, no write of the apply reaches the server.
	for _, tc := range []struct{ lastLine, version, data string }{{"on db", "1.0.0", "old"}, {"on shop", "1.1.0", "migrated"}} {
		var killed atomic.Bool
		engine := *b.Engine
		engine.Incus = b.client.Guard(func(context.Context) error {
			if killed.Load() {
				return lease.ErrLost
			}
			return nil
		})
		engine.Log = func(_ context.Context, message string, _ map[string]any) {
			if message == "record the commit of the rollout "+tc.lastLine {
				write("migrated", names...)
				killed.Store(true)
			}
		}
		if _, err := engine.ApplyGroup(t.Context(), []plan.Request{request("db", "1.1.0"), request("shop", "1.1.0")}); !killed.Load() {
			t.Fatalf("the apply ended before the commit: %v", err)
		}
		for _, name := range names {
			if _, err := b.Apply(t.Context(), request(name, tc.version)); err != nil {
				t.Fatal(err)
			}
		}
		expect("interrupted before the record "+tc.lastLine, tc.version, tc.data)
	}
}
