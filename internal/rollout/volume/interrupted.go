package volume

import (
	"context"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// The candidate of an interrupted apply has the App's name and addresses, and starts again after a reboot. Clients may have used it for days.

// interruptedPrefix begins the names of the snapshots that KeepData takes. The provider never prunes them.
const interruptedPrefix = "interrupted-"

// IsInterrupted reports whether a snapshot has the data of an interrupted apply's candidate.
func IsInterrupted(snapshot string) bool { return strings.HasPrefix(snapshot, interruptedPrefix) }

// Abandoned is the stopped candidate of an interrupted apply, whose writes a rollback is about to undo.
type Abandoned struct {
	Candidate *inventory.Instance
	Old       *inventory.Instance // nil if the replica had no instance
	Restored  string              // the snapshot that the rollback restores
	Destroy   bool                // the App is being destroyed
	Failed    bool                // this apply has created the candidate, and moved volumes for it
}

// KeepData takes a snapshot of each volume whose data the rollback discards, and names it in a warning.
func (s *Store) KeepData(ctx context.Context, a Abandoned) error {
	raw, _, err := s.Incus.GetInstance(ctx, a.Candidate.Name)
	if err != nil || raw.LastUsedAt.Unix() <= 0 {
		return err
	}
	name := interruptedPrefix + raw.LastUsedAt.UTC().Format("20060102-150405") // a retry finds the snapshot, unless the instance has run again
	return s.eachMount(ctx, a.Candidate, func(at Incus, device string, mounted inventory.Mount) error {
		have, _, err := at.GetStoragePoolVolume(ctx, mounted.Pool, mounted.Volume)
		if err != nil || a.Destroy && have.Config[app.KeyRetain] == "false" {
			return err
		}
		restored, err := storedName(ctx, at, mounted.Pool, mounted.Volume, a.Restored)
		if err != nil || restored == "" && !a.moved(device) {
			return err
		}
		holder, err := s.keep(ctx, s.on(a.Candidate.Node), mounted.Pool, have, name, a.moved(device))
		if err != nil {
			return fmt.Errorf("could not take a snapshot of volume %s: %w. To roll back without keeping what the new version wrote, delete instance %s",
				mounted.Volume, err, a.Candidate.Name)
		}
		title, whose := "Data of the interrupted update kept", "an interrupted"
		if a.Failed {
			title, whose = "Changed data kept", "this"
		}
		s.Warn(title, "instance %s of %s apply has run on volume %s, and clients may have written to it. "+
			"The rollback returns to the data from before that apply. The newer data is in snapshot %s of volume %s in pool %s. "+
			"Delete the snapshot when you no longer need it.", a.Candidate.Name, whose, mounted.Volume, name, holder, mounted.Pool)
		return nil
	})
}

// moved reports whether a device of the candidate has a copy of the old instance's volume. A rollback deletes that copy.
func (a Abandoned) moved(device string) bool {
	return a.Old != nil && a.Old.Mounts[device].Volume == a.Candidate.Mounts[device].Volume && a.Old.PlaceOf(device) != a.Candidate.PlaceOf(device)
}

// keep takes the snapshot, and returns the volume that has it. That is a new volume if the snapshot can't stay where it was taken.
func (s *Store) keep(ctx context.Context, at Incus, pool string, have *incus.StorageVolume, name string, deleted bool) (string, error) {
	there, err := hasSnapshot(ctx, at, pool, have.Name, name)
	if err == nil && !there {
		err = takeSnapshot(ctx, at, pool, have.Name, name)
	}
	if err != nil {
		return "", err
	}
	if blocks, err := s.restoresOnlyLatest(ctx, pool); err != nil || !blocks && !deleted {
		return have.Name, err
	}
	return s.moveSnapshot(ctx, at, pool, have, name, interruptedPrefix)
}

// moveSnapshot moves a snapshot to a new volume, and returns the name of that volume.
func (s *Store) moveSnapshot(ctx context.Context, at Incus, pool string, have *incus.StorageVolume, name, label string) (string, error) {
	spare := s.spareName(have.Name, label)
	if err := backUp(ctx, at, pool, have, spare); err != nil {
		return "", err
	}
	return spare, deleteSnapshot(ctx, at, pool, have.Name, name)
}
