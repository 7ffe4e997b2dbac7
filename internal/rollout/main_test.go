package rollout_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sim is the simulator with the helper methods of this package's tests.
type sim struct{ *rollouttest.Sim }

func newSim(t *testing.T, replicas int, options ...incustest.Option) *sim {
	t.Helper()
	return &sim{rollouttest.New(t, replicas, options...)}
}

func bubble(t *testing.T, replicas int, test func(t *testing.T, s *sim), options ...incustest.Option) {
	t.Helper()
	rollouttest.Bubble(t, replicas, func(t *testing.T, s *rollouttest.Sim) { test(t, &sim{s}) }, options...)
}
