package rollout_test

import (
	"sync/atomic"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

// countingType counts how often it renders a replica.
type countingType struct {
	rollouttest.FakeType
	renders *atomic.Int64
}

func (c countingType) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	c.renders.Add(1)
	return c.FakeType.Desired(a, id)
}

func TestRenderingGrowsInProportionToTheReplicas(t *testing.T) {
	renders := func(replicas int) int64 {
		counting := countingType{renders: &atomic.Int64{}}
		bubble(t, replicas, func(t *testing.T, s *sim) {
			types, err := renderer.NewRegistry(counting)
			must(t, err)
			s.Types = types
			s.MustCreate()
			previous := s.Desired
			s.Desired.Prior.Config, s.Desired.App.Description = &previous.DesiredState, "updated in place"
			s.Must(s.Upgrade("1.0.0"))
			s.Must(s.Upgrade("1.1.0"))
		})
		return counting.renders.Load()
	}
	if few, many := renders(2), renders(20); many > 10*few {
		t.Errorf("2 replicas are rendered %d times, and 20 replicas %d times", few, many)
	}
}
