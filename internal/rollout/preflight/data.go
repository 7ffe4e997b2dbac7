package preflight

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file warns about changes that are allowed, but whose effect on existing data may surprise the user: data that moves to another path, a volume
// that is no longer mounted, and a modified file that is about to be overwritten.

// mountPathWarnings warns about data that the software will no longer find at its old path once newVolume is mounted. Either newVolume itself had
// another path in the old instance, or it now covers the path of another volume. This is no error, because the user may have configured the software
// for the new path in the same change.
func (c PlannedChange) mountPathWarnings(old *inventory.Instance, newVolume renderer.Volume) (all []inventory.Problem) {
	for _, device := range slices.Sorted(maps.Keys(old.Mounts)) {
		oldPath := app.DeviceAsWritten(old.OwnDevices[device])["path"] // as the user configured it
		pathStillMounted := slices.ContainsFunc(c.Want.App.Volumes, func(other renderer.Volume) bool { return other.Path == oldPath })
		isAffected := device == newVolume.Name || strings.HasPrefix(oldPath, newVolume.Path+"/")
		isListedInDevices := c.Want.App.Devices[device] != nil
		if !pathStillMounted && !isListedInDevices && isAffected {
			err := fmt.Errorf("the software no longer finds the files of volume %s at %s. "+
				"They are kept, but it may start without them. Configure it for the new path, or move the files first", old.Mounts[device].Volume, oldPath)
			all = append(all, inventory.Problem{WarningTitle: "Data changes its path", Err: err})
		}
	}
	return all
}

// removedVolumeWarnings returns a warning for each mounted volume that has been removed from the configuration. It returns nothing for a service,
// because a stack reports removed volumes for all of its services together.
func (c PlannedChange) removedVolumeWarnings(ctx context.Context) (all []inventory.Problem, err error) {
	removed := c.removedVolumeNames()
	if c.Want.App.IsService() || len(removed) == 0 {
		return nil, nil
	}

	stored, err := c.Volumes.List(ctx)
	if err != nil {
		return nil, err
	}

	for _, name := range removed {
		retention := "It is kept with its data"
		if slices.ContainsFunc(stored, func(v volume.Stored) bool { return v.Name == name && v.Config[app.KeyRetain] == "false" }) {
			retention = "It had retain = false, so it is kept only until this resource is destroyed"
		}
		all = append(all, inventory.Warning(volume.Kept, "volume %s is no longer mounted. %s", name, retention))
	}
	return all, nil
}

// removedVolumeNames returns the sorted Incus names of the volumes that an instance mounts through the argument `volumes`, and that the new
// configuration lists in neither `volumes` nor `devices`.
func (c PlannedChange) removedVolumeNames() (names []string) {
	for _, t := range c.Plan.Tasks {
		if t.Current == nil {
			continue
		}
		for device, mounted := range t.Current.Mounts {
			stays := slices.ContainsFunc(c.Want.App.Volumes, func(v renderer.Volume) bool { return v.Name == device })
			if c.wasInVolumes(t, device) && !stays && c.Want.App.Devices[device] == nil {
				names = append(names, mounted.Volume)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// wasInVolumes reports whether the previous configuration listed key in `volumes`. If not, the disk comes from `devices` or from a manual change. It
// returns true if the previous configuration is unknown.
func (c PlannedChange) wasInVolumes(t plan.Task, key string) bool {
	before := c.Want.Prior.Config
	return before == nil || slices.ContainsFunc(before.AppOf(t.Replica.Key).Volumes, func(v renderer.Volume) bool { return v.Name == key })
}

// OverwriteWarnings warns about each file from the argument `files` that is stored in a volume and has been modified there. The new instance gets
// the configured content again, which overwrites the modification. The warning says whether a restore point, the snapshots that the update takes
// of the volumes, preserves the modified file.
func OverwriteWarnings(ctx context.Context, c PlannedChange) (all []inventory.Problem) {
	for _, planned := range c.Plan.Tasks {
		t := c.refreshed(planned)
		if t.Action != plan.Replace {
			continue
		}
		for _, f := range c.Plan.Rendered[t.Replica.Key].Spec.Files {
			tree, pathInVolume := volume.TreeAt(t.Current, f.Path) // the volume in which the old instance has this path
			if f.Volume == "" || tree.Volume == "" {               // the file is not in a volume, after or before the update
				continue
			}

			backupText := "Unless Terraform replaces the resource, its version stays in the restore point of this update"
			noBackup := c.Want.Rollout.KeepSnapshots == 0 || t.MovesData(f.Volume)
			if noBackup {
				backupText = "Its version is lost, because no restore point of this update stays"
			}

			found, err := c.Volumes.Incus.UseTarget(anyNode).FindFiles(ctx, tree, []string{pathInVolume})
			if err != nil && noBackup { // an unreadable file needs no warning if a restore point preserves it
				all = append(all, inventory.Warning(volume.FileReplaced, "this update replaces %s in volume %s, which may have been changed there: %s. %s",
					f.Path, tree.Volume, err, backupText))
			}

			current := found[pathInVolume]
			if current == nil {
				continue
			}
			hasOtherTypeOrSize := current.Other // not a file that the provider could have written
			assumeSecretMatches := !noBackup    // in doubt, warn only if the modification would be lost for good
			isModified := hasOtherTypeOrSize || (current.Content != f.Content && !c.mayHaveWritten(t, f.Path, current.Content, assumeSecretMatches))
			if isModified {
				all = append(all, inventory.Problem{WarningTitle: volume.FileReplaced, Err: fmt.Errorf("%s in volume %s has been changed there, "+
					"and this update replaces it. %s", f.Path, tree.Volume, backupText)})
			}
		}
	}
	return all
}

// mayHaveWritten reports whether the previous configuration may have given the file at path this content. It returns true if that configuration is
// unknown. With assumeSecretMatches, it also returns true if that configuration had a secret file at path, whatever its content.
func (c PlannedChange) mayHaveWritten(t plan.Task, path, content string, assumeSecretMatches bool) bool {
	before := c.Want.Prior.Config
	return before == nil || slices.ContainsFunc(before.AppOf(t.Replica.Key).Files, func(f renderer.File) bool {
		return f.Path == path && (f.Content == content || (f.Secret && assumeSecretMatches))
	})
}
