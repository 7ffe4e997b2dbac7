package restore

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// A recovery that has failed with on_failure = "keep" leaves instances whose rollback is still to come, and the next apply would return their volumes to
// the data of the backup. That would undo the repair which the user makes meanwhile with `homelabops run`.

// isFailedRecovery reports whether the volumes have the data of a backup, on which no instance has been deployed with success.
func (l Live) isFailedRecovery() bool {
	isRestored := func(v volume.Stored) bool { return v.Config[app.KeyRestoring] != "" }
	isDeployed := func(raw incus.Instance) bool {
		return raw.Config[app.KeyPhase] != string(app.Candidate) && raw.Config[app.KeyPending] == ""
	}
	return slices.ContainsFunc(l.Volumes, isRestored) && !slices.ContainsFunc(l.Instances, isDeployed)
}

// KeepRepairs cancels the rollback of a failed recovery, so that the next apply starts on the data as the user leaves it. It returns false, and does
// nothing, after any other failure, because the data then has to return to what an earlier version has written.
func (s *Store) KeepRepairs(ctx context.Context, l Live) (bool, error) {
	if !l.isFailedRecovery() {
		return false, nil
	}
	for _, raw := range l.Instances {
		var err error
		if raw.Config[app.KeyFound] != "" {
			err = s.Instances.Tag(ctx, raw.Name, raw.Description, map[string]string{app.KeyFound: ""})
		}
		if err == nil && raw.Config[app.KeyJournal] != "" {
			err = s.cancelRollback(ctx, &raw)
		}
		if err != nil {
			return false, err
		}
	}
	return true, nil
}

// cancelRollback removes the journal from carrier, and keeps its restore point under a name that no later rollout uses.
func (s *Store) cancelRollback(ctx context.Context, carrier *incus.Instance) error {
	j, err := parseJournal(carrier)
	if err != nil {
		return err
	}
	if err := s.closeJournal(ctx, carrier); err != nil { // first, because a journal without its restore point can't be resolved
		return err
	}
	_, err = s.renameAsBefore(ctx, j)
	return err
}
