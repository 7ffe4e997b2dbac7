package rollouttest

import (
	"slices"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// Checkpoint copies the simulator, so that a table needs its set-up only once. Each call of the result returns to that copy, except for the
// clock and the Violations. Call both in a bubble.
func (s *Sim) Checkpoint() (rewind func()) {
	synctest.Wait()
	server := s.Server.Checkpoint()
	software := incustest.Keep(append(slices.Clone(s.AlsoKept),
		&s.Desired, &s.Health, &s.MayStop, &s.Started, &s.Data, &s.Loaded,
		&s.Quorum.Voters, &s.Quorum.Leader, &s.Quorum.Guard, &s.Quorum.Promotions,
		&s.Database.writers, &s.Database.rows, &s.Database.major,
	)...)

	return func() {
		synctest.Wait()
		server()
		software()
	}
}
