package rollout_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// controlPlane is a cluster of three that answers only if it has a quorum. Its workers don't support version 1.2.0.
type controlPlane struct{ *rollouttest.Quorum }

func (controlPlane) Recovery(context.Context, renderer.Cluster) string { return "All instances start" }

func (controlPlane) Recover(context.Context, renderer.Cluster) error { return nil }

func (p controlPlane) answers() error {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	if voters, alive := p.CountVoters(); alive <= voters/2 {
		return errors.New("no quorum")
	}
	return nil
}

func (p controlPlane) Healthy(context.Context, renderer.Prober, renderer.App, renderer.Target) error {
	return p.answers()
}

func (p controlPlane) CheckSkew(_ context.Context, c renderer.Cluster, _ map[string]string) (version.Compatibility, error) {
	if err := p.answers(); err != nil {
		return version.Compatibility{}, err
	}
	return version.Compatibility{Allowed: c.App.Version != "1.2.0", Reason: "a worker is too old"}, nil
}

func TestStoppedClusterIsStartedBeforeItsVersionsAreChecked(t *testing.T) {
	votingCluster(t, 3, func(t *testing.T, s *sim) {
		var err error
		s.Types, err = renderer.NewRegistry(controlPlane{s.Quorum})
		must(t, err)
		stopAll := func() {
			for _, name := range s.Server.Names() {
				s.stop(name)
			}
		}
		stopAll()
		s.Must(s.Upgrade("1.0.0"))
		s.Expect("after the recovery", clusterOld)

		stopAll()
		s.Fails(s.Upgrade("1.2.0")).As(inventory.ErrRefused, "worker is too old")
		s.Expect("after the refused upgrade", clusterOld)

		stopAll()
		s.Must(s.Upgrade("1.1.0"))
		s.Expect("after the upgrade", clusterNew)
	})
}

func TestPlanWarnsIfAllMembersWereDeleted(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.Clustered(3)
		kind, desired := controlPlane{s.Quorum}, s.To("1.0.0")
		types, err := renderer.NewRegistry(kind)
		must(t, err)
		s.Types = types
		for want, known := range map[bool]map[string]int{false: nil, true: {"0": 0, "1": 0, "2": 0}} {
			desired.Prior.Generations = known
			problems, err := s.Problems(rollouttest.ToApply(desired, !want), inventory.App{})
			if err != nil || strings.Contains(fmt.Sprint(problems), "creates a new cluster") != want {
				t.Errorf("known replicas %v: got %v (%v)", known, problems, err)
			}
		}
	})
}
