package rollouttest

import (
	"context"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// A rollback keeps the data of a candidate on purpose if clients could write, as after an interrupted apply. Checks for leftovers don't count that data.

// keptFailures is the most restore points of failed versions that a volume may have: an apply leaves three, and its rollback adds one.
const keptFailures = 4

var (
	ofFailure      = regexp.MustCompile("-" + volume.FailedWord + `-\d{8}-\d{6}$`)
	ofInterruption = regexp.MustCompile("^" + restore.InterruptedPrefix + `\d{8}-\d{6}$`)
)

// Volumes returns the server's volumes, except those that only keep such data.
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

// VolumesIn returns the custom volumes of a pool, except the spares that keep such data. Each restore point excuses one spare of a volume.
func VolumesIn(ctx context.Context, client *incus.Client, pool string) ([]incus.StorageVolume, error) {
	all, err := client.GetStoragePoolVolumes(ctx, pool, incus.AllNames)
	if err != nil {
		return nil, err
	}
	var rest []incus.StorageVolume
	kept := map[string][]string{} // the restore points that have excused a spare, by the original's node and name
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
		at := slices.IndexFunc(snapshots, func(one incus.StorageVolumeSnapshot) bool { return excuses(kept[original], one.Name) })
		if at < 0 {
			rest = append(rest, v)
			continue
		}
		kept[original] = append(kept[original], snapshots[at].Name)
	}
	return rest, nil
}

const spareKey = "user.copy-of"

// IsSpare reports whether a volume only keeps the snapshots of another one.
func IsSpare(v incus.StorageVolume) bool { return v.Config[spareKey] != "" }

// WithoutInterrupted removes the snapshots that keep such data, up to the number that a volume may have.
func WithoutInterrupted(all []incus.StorageVolumeSnapshot, err error) (rest []incus.StorageVolumeSnapshot, _ error) {
	var kept []string
	for _, one := range all {
		if excuses(kept, one.Name) {
			kept = append(kept, one.Name)
		} else {
			rest = append(rest, one)
		}
	}
	return rest, err
}

// excuses reports whether a volume may keep a restore point in addition to others. Only the user deletes those of interrupted applies.
func excuses(others []string, name string) bool {
	if slices.Contains(others, name) {
		return false
	}
	failures := slices.DeleteFunc(slices.Clone(others), ofInterruption.MatchString)
	return ofInterruption.MatchString(name) || (ofFailure.MatchString(name) && len(failures) < keptFailures)
}
