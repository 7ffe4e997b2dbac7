package rollout_test

import (
	"errors"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// A cluster that is created again with fewer replicas leaves the volumes of the others unused.
func TestKeptVolumeOfAnEarlierClusterIsRefusedBeforeAnyChange(t *testing.T) {
	for name, options := range map[string][]incustest.Option{"standalone": nil, "cluster": {incustest.WithMembers("m1", "m2", "m3")}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 4, func(t *testing.T, s *sim) {
				s.Clustered(4)
				s.MustCreate()
				s.destroyCluster()
				s.Scaled(3)
				seen := s.Must(s.Create()).App

				s.Scaled(4)
				s.Desired.App.Description = "updated in place"
				problems, err := s.Problems(rollouttest.ToUpdate(s.Desired), seen)
				if err != nil || len(problems) != 1 || !errors.Is(problems[0].Err, inventory.ErrExists) {
					t.Errorf("the plan has the problems %v (%v), want one about the kept volume", problems, err)
				}
				before := s.Server.Count(write)
				s.Fails(s.Upgrade("1.0.0")).As(inventory.ErrExists, "web-3-data-g0", "data of an earlier cluster", "Nothing was changed")
				if n := s.Server.Count(write) - before; n > 0 {
					t.Errorf("the refused apply made %d changes", n)
				}

				// Terraform plans the replacement of a tainted App while its instances still exist. The new cluster would use the volume.
				replacement, err := plan.Of(s.Quorum, rollouttest.ToCreate(s.Desired), inventory.App{Name: "web"})
				must(t, err)
				replacing, err := s.Preflight(t.Context(), rollout.Planned{Want: rollouttest.ToCreate(s.Desired), Seen: seen, Plan: replacement})
				if err != nil || len(replacing) > 0 {
					t.Errorf("the plan of a replacement has the problems %v (%v), want none", replacing, err)
				}
			}, options...)
		})
	}
}

// The instances of a cluster that is created again begin with generation 0, but their volumes have later generations.
func TestClusterWithTheVolumesOfAnEarlierOneCanBeUpdated(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.Clustered(3)
		s.MustCreate()
		s.Must(s.Upgrade("1.1.0"))
		s.destroyCluster()
		s.MustCreate()
		for _, step := range []struct{ version, volumes string }{
			{"1.1.0", "web-0-data-g2 web-1-data-g2 web-2-data-g2"},
			{"1.2.0", "web-0-data-g3 web-1-data-g3 web-2-data-g3"},
		} {
			s.Must(s.Upgrade(step.version))
			if got := s.volumes(); got != step.volumes {
				t.Errorf("after the update to %s, the volumes are %s, want %s", step.version, got, step.volumes)
			}
		}
	})
}

// destroyCluster destroys an App whose replicas are members of the simulated cluster. Their volumes are kept.
func (s *sim) destroyCluster() {
	s.T.Helper()
	s.Must(s.DestroyApp())
	clear(s.Quorum.Voters)
	s.Quorum.Leader = ""
}
