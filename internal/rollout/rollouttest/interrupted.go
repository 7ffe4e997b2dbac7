package rollouttest

import (
	"context"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file helps tests look for leftover volumes and snapshots. If clients may have written to a candidate, as after an interrupted apply, a
// rollback deliberately keeps the candidate's data as a restore point. The functions here filter out that data, so that it doesn't count as a
// leftover. A restore point is a snapshot, either of the volume itself or of a "spare": a separate volume that only holds snapshots for it.

// maxFailedSnapshots is how many restore points of failed versions a volume may have: an apply leaves three, and its rollback adds one.
const maxFailedSnapshots = 4

// These patterns match the names of the restore points that a failed version and an interrupted apply leave.
var (
	failedSnapshotName      = regexp.MustCompile("-" + volume.FailedWord + `-\d{8}-\d{6}$`)
	interruptedSnapshotName = regexp.MustCompile("^" + restore.InterruptedPrefix + `\d{8}-\d{6}$`)
)

// Volumes returns the server's volumes, except the spares that hold a deliberately kept restore point.
func (s *Sim) Volumes() []incus.StorageVolume {
	s.T.Helper()
	all := s.Server.Volumes()
	if !slices.ContainsFunc(all, IsSpare) {
		return all
	}

	pools, err := s.Incus.GetStoragePools(s.T.Context())
	must(s.T, err)
	all = nil
	for _, pool := range pools {
		some, err := VolumesIn(s.T.Context(), s.Incus.UseTarget(""), pool.Name)
		must(s.T, err)
		all = append(all, some...)
	}
	return all
}

// VolumesIn returns the custom volumes of a pool, except the spares that hold a deliberately kept restore point. Each restore point justifies only
// one spare of a volume, so a second spare with the same restore point is returned.
func VolumesIn(ctx context.Context, client *incus.Client, pool string) ([]incus.StorageVolume, error) {
	all, err := client.GetStoragePoolVolumes(ctx, pool, incus.AllNames)
	if err != nil {
		return nil, err
	}

	var rest []incus.StorageVolume
	kept := map[string][]string{} // the restore points that already justify a spare, keyed by the original volume's node and name
	for _, v := range all {
		if !IsSpare(v) {
			rest = append(rest, v)
			continue
		}

		snapshots, err := client.UseTarget(v.Location).GetStoragePoolVolumeSnapshots(ctx, pool, v.Name)
		if err != nil {
			return nil, err
		}
		original := v.Location + "/" + v.Config[spareKey]
		at := slices.IndexFunc(snapshots, func(snapshot incus.StorageVolumeSnapshot) bool { return mayKeepSnapshot(kept[original], snapshot.Name) })
		if at < 0 {
			rest = append(rest, v)
			continue
		}
		kept[original] = append(kept[original], snapshots[at].Name)
	}
	return rest, nil
}

// spareKey is the configuration key in which a spare names its original volume.
const spareKey = "user.copy-of"

// IsSpare reports whether a volume exists only to hold the snapshots of another volume.
func IsSpare(v incus.StorageVolume) bool { return v.Config[spareKey] != "" }

// WithoutInterrupted returns a volume's snapshots without the deliberately kept restore points, as far as the volume may have them. It passes err
// through, so that it can wrap a call that lists snapshots.
func WithoutInterrupted(all []incus.StorageVolumeSnapshot, err error) (rest []incus.StorageVolumeSnapshot, _ error) {
	var kept []string
	for _, snapshot := range all {
		if mayKeepSnapshot(kept, snapshot.Name) {
			kept = append(kept, snapshot.Name)
		} else {
			rest = append(rest, snapshot)
		}
	}
	return rest, err
}

// mayKeepSnapshot reports whether a volume may keep the named snapshot in addition to those in alreadyKept. Restore points of failed versions are
// limited in number. Those of interrupted applies are not, because only the user deletes them.
func mayKeepSnapshot(alreadyKept []string, name string) bool {
	if slices.Contains(alreadyKept, name) {
		return false
	}
	failures := slices.DeleteFunc(slices.Clone(alreadyKept), interruptedSnapshotName.MatchString)
	return interruptedSnapshotName.MatchString(name) || (failedSnapshotName.MatchString(name) && len(failures) < maxFailedSnapshots)
}
