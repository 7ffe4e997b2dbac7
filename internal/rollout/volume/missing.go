package volume

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// A rollback must tell a snapshot that was lost from one that was never needed. inventory.Suspension.Untouched records the difference.

// Untouched returns the devices of an old instance whose volumes get no snapshot in this update.
func (s *Set) Untouched(old *inventory.Instance) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(old.Mounts)), func(device string) bool {
		return slices.ContainsFunc(s.Own(), func(v Volume) bool {
			return v.Want.Name == device && v.Name == old.Mounts[device].Volume && !s.isNew(v) && s.copyOf(v) == nil
		})
	})
}

// mayHaveChanged reports whether a new instance may have written to the volume of a suspended instance's device.
func (s *Store) mayHaveChanged(ctx context.Context, instance, device string) (bool, error) {
	raw, _, err := s.Incus.GetInstance(ctx, instance)
	if errors.Is(err, incus.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("could not read %s: %w", instance, err)
	}
	held, there, err := inventory.SuspensionOf(raw)
	return there && raw.Config[app.KeyUpgrade] == "" && !slices.Contains(held.Untouched, device), err // a major upgrade changes only clones
}

// markUntouched records that the volume of a suspended instance's device is restored, so that its snapshot can be deleted.
func (s *Store) markUntouched(ctx context.Context, instance, device string) error {
	return s.editInstance(ctx, instance, func(put *incus.InstancePut) error {
		held, there, err := inventory.SuspensionOf(&incus.Instance{Name: instance, Config: put.Config})
		if err != nil || !there || slices.Contains(held.Untouched, device) {
			return err
		}
		held.Untouched = append(held.Untouched, device)
		text, err := json.Marshal(held)
		put.Config[app.KeyHeld] = string(text)
		return err
	})
}

// missingText describes a lost snapshot.
func missingText(volume, snapshot string) string {
	return fmt.Sprintf("snapshot %s of volume %s is missing, so the volume may contain changes by the new version", snapshotName(snapshot), volume)
}

// missingSnapshot returns the error for a lost snapshot that an old instance needs.
func (s *Store) missingSnapshot(pool, volume, snapshot string) error {
	project := ""
	if s.Project != "" && s.Project != "default" {
		project = " --project " + s.Project
	}
	return fmt.Errorf("%s. The old version was not started on this data. Restore the volume from a backup, or decide to keep the data. "+
		"Then run `incus storage volume snapshot create %s %s %s%s` and apply again",
		missingText(volume, snapshot), pool, volume, snapshotName(snapshot), project)
}
