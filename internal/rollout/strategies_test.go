package rollout_test

import (
	"context"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// TestApplyRunsTheStepsOfItsPlan compares the planned steps with the logged steps for each strategy.
func TestApplyRunsTheStepsOfItsPlan(t *testing.T) {
	for name, tc := range map[string]struct {
		replicas int
		prepare  func(*sim)
		change   func(*sim) (rollout.Result, error)
		strategy plan.Strategy
	}{
		"creation":      {1, func(*sim) {}, (*sim).Create, plan.BlueGreen},
		"added replica": {3, (*sim).quorumOf2, func(s *sim) (rollout.Result, error) { s.Scaled(3); return s.Upgrade("1.0.0") }, plan.Quorum},
		"blue-green":    {1, (*sim).MustCreate, to110, plan.BlueGreen},
		"fixed name":    {1, func(s *sim) { s.Machine(); s.MustCreate() }, to110, plan.BlueGreen},
		"quorum":        {1, func(s *sim) { s.Desired.App.Type = "quorum"; s.MustCreate() }, to110, plan.Quorum},
		"switchover": {1, func(s *sim) {
			s.Desired.App.Type, s.Quorum.TypeClass = "quorum", app.Asymmetric
			s.MustCreate()
		}, to110, plan.Switchover},
		"recreate": {1, func(s *sim) {
			s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
			s.Desired.Rollout.AllowDowntime = true
			s.MayStop = always
			s.MustCreate()
		}, to110, plan.Recreate},
		"recreate with a fixed address": {1, func(s *sim) { s.Exclusive(); s.MustCreate() }, to110, plan.Recreate},
		"recreate with a fixed name":    {1, func(s *sim) { s.ExclusiveMachine(); s.MustCreate() }, to110, plan.Recreate},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, tc.replicas, func(t *testing.T, s *sim) {
				tc.prepare(s)
				var logged []string
				s.Log = func(_ context.Context, message string, _ map[string]any) { logged = append(logged, message) }
				result := s.Must(tc.change(s))
				var planned []string
				for _, task := range result.Plan.Tasks {
					for _, step := range task.Steps.Forward.All() {
						planned = append(planned, step.Text(task))
					}
				}
				taken := slices.DeleteFunc(logged, func(message string) bool { return !slices.Contains(planned, message) })
				if result.Plan.Strategy != tc.strategy || len(planned) == 0 || !slices.Equal(taken, planned) {
					t.Errorf("strategy %s, want %s\nplanned %q\nrun     %q", result.Plan.Strategy, tc.strategy, planned, taken)
				}
				if result.Plan.Downtime == "" {
					return
				}
				shown := result.Plan.Describe()
				for _, step := range taken {
					if len(shown) > 0 && shown[0] == step {
						shown = shown[1:]
					}
				}
				if len(shown) > 0 {
					t.Errorf("the plan shows steps that were not run: %q", shown)
				}
			})
		})
	}
}

func to110(s *sim) (rollout.Result, error) { return s.Upgrade("1.1.0") }

var always = func(incus.Instance) bool { return true }

// quorumOf2 creates two replicas of an App with voting members.
func (s *sim) quorumOf2() {
	s.Desired.App.Type = "quorum"
	s.Scaled(2)
	s.MustCreate()
}
