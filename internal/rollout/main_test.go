package rollout_test

import (
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // saves a quarter of the CPU time
	binary.UsePlaceholders()
	goleak.VerifyTestMain(m)
}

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

// afterEachWrite runs a scenario for one in every `usual` writes of a run, each time starting from the current state. The scenario reports whether
// its run made that many writes.
func (s *sim) afterEachWrite(usual int, story func(write int) (killed bool)) {
	s.T.Helper()
	rewind := s.Checkpoint()
	write := 0
	defer func() {
		if s.T.Failed() {
			s.T.Logf("killed after write %d", write)
		}
	}()

	sample.Kills(s.T, usual, func(n int) bool {
		rewind()
		write = n + 1
		killed := story(write)
		if len(s.Violations) > 0 {
			s.T.Fail() // the bubble reports them
		}
		return killed
	})
}
