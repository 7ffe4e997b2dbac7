package rollouttest

import (
	"slices"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// Checkpoint saves the state of the simulator, so that the cases of a table-driven test can share one set-up. Each call of rewind restores that
// state, except for the clock and s.Violations. Both functions must be called in a synctest bubble.
func (s *Sim) Checkpoint() (rewind func()) {
	synctest.Wait()
	restoreServer := s.Server.Checkpoint()
	restoreSoftware := incustest.Keep(append(slices.Clone(s.AlsoKept),
		&s.Desired, &s.Health, &s.MayStop, &s.Started, &s.Data, &s.Loaded,
		&s.Quorum.Voters, &s.Quorum.Leader, &s.Quorum.Guard, &s.Quorum.Promotions,
		&s.Database.writers, &s.Database.rows, &s.Database.major,
	)...)

	return func() {
		synctest.Wait()
		restoreServer()
		restoreSoftware()
	}
}
