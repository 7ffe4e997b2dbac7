package rollout_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

// floating is an App type whose replicas share an address through VRRP, as those of haproxy can.
type floating struct {
	rollouttest.FakeType
	holder   *atomic.Value // name of the instance that has the address
	promoted func(string)  // is called at each promotion
}

func (f floating) Promote(_ context.Context, h renderer.Handover) error {
	if f.promoted(h.Green.Instance); !f.holder.CompareAndSwap("", h.Green.Instance) && h.Blue.Instance != "" {
		f.holder.Store(h.Green.Instance)
	}
	return nil
}

func (f floating) Yield(_ context.Context, _ renderer.Machine, _ renderer.App, instance string) error {
	f.holder.CompareAndSwap(instance, "another")
	return nil
}

// TestCandidateReleasesSharedAddressBeforeDeletion kills a run after the new instance has taken the shared address and before
// the instance is tagged as active. The next run applies the old version and deletes the new instance.
func TestCandidateReleasesSharedAddressBeforeDeletion(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		f := floating{holder: new(atomic.Value)}
		f.holder.Store("")
		var once sync.Once
		f.promoted = func(instance string) {
			if instance == "web-0-g1" {
				once.Do(func() { s.Server.Kill(1, incustest.Mutating, false) })
			}
		}
		types, err := renderer.NewRegistry(f)
		must(t, err)
		s.Types = types
		s.Desired.Endpoint = nil
		s.MustCreate()
		if _, err := s.Upgrade("1.1.0"); err == nil || f.holder.Load() != "web-0-g1" {
			t.Fatalf("the upgrade ended with %v and the address on %s, want it killed with the address on web-0-g1", err, f.holder.Load())
		}
		s.Server.Revive()
		s.Server.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
			if i.Name == f.holder.Load() {
				t.Errorf("%s was stopped while it had the shared address", i.Name)
			}
			return nil
		}
		s.Must(s.Upgrade("1.0.0"))
	})
}
