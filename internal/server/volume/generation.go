package volume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// If an App's instances form a cluster, each new instance gets empty volumes and replicates its data from the other members. Existing
// volumes are reused only if no remaining member has the data, or if the replica is recreated.

func (s *Store) perGeneration(v renderer.Volume) bool {
	return s.PerGeneration && !v.Shared && v.Existing == ""
}

// deleteLeftover deletes a leftover volume, so that an instance joining the cluster can start with an empty one. It deletes only volumes that
// were never promoted or that MarkUnneeded marked as unneeded. Other volumes hold data of an earlier cluster, so it returns an error for them.
func (s *Set) deleteLeftover(ctx context.Context, have *incus.StorageVolume, v Volume) (deleted bool, err error) {
	switch {
	case !s.store.perGeneration(v.Want) || !s.JoinsCluster || s.Candidate != nil || have.Config[app.KeyRun] == s.store.Run:
		return false, nil
	case have.Config[app.KeyPhase] != string(app.Candidate):
		return false, s.store.ofEarlierCluster()
	}
	return true, s.store.delete(ctx, s.here(), v.Pool, v.Name)
}

func (s *Store) ofEarlierCluster() error {
	return fmt.Errorf("%w: the existing volume contains data of an earlier cluster of App %q: delete the volume, or rename it to keep the data",
		inventory.ErrExists, s.App)
}

// needsEmpty reports whether the task's new instance joins a running cluster, and so must start with v empty. The task's steps decide,
// because an App that Terraform replaces still has its instances while its successor is planned.
func (s *Set) needsEmpty(t plan.Task, v Volume) bool {
	return s.store.perGeneration(v.Want) && s.JoinsCluster && s.Candidate == nil && t.Steps.Has(plan.CheckCluster)
}

// kept reports whether a volume has outlived its instance and holds data. A volume of a leftover instance may yet be deleted with it.
func kept(have *incus.StorageVolume) bool {
	return have.Config[app.KeyPhase] != string(app.Candidate) && len(have.UsedBy) == 0
}

// checkKeptAnywhere returns a problem if a replica whose node isn't chosen yet would find a volume of an earlier cluster. Any node counts,
// because a replica is placed where its volumes are.
func (s *Set) checkKeptAnywhere(ctx context.Context, t plan.Task, v Volume) ([]inventory.Problem, error) {
	if !s.needsEmpty(t, v) {
		return nil, nil
	}
	all, err := s.store.Incus.GetStoragePoolVolumes(ctx, v.Pool, incus.Named(v.Name))
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return nil, fmt.Errorf("could not find volume %s in pool %q: %w", v.Name, v.Pool, err)
	}
	for _, have := range all {
		if s.store.owns(&have, v) && kept(&have) {
			return []inventory.Problem{{Err: fmt.Errorf("volume %s in %s: %w", v.Name, placeOf(v.Pool, have.Location), s.store.ofEarlierCluster())}}, nil
		}
	}
	return nil, nil
}

// Promote marks the replica's volumes as holding its live data. In a return, the old cluster has that until the commit; see Store.Activate.
func (s *Set) Promote(ctx context.Context) error {
	for _, v := range s.All() {
		if !s.store.perGeneration(v.Want) || s.store.replacesCluster {
			continue
		}
		if err := s.store.setPhase(ctx, s.here(), v.Pool, v.Name, app.Active); err != nil {
			return err
		}
		if s.store.adopted[volumeKey{s.Key, v.Want.Name}] != v.Name {
			continue
		}
		have, _, err := s.here().GetStoragePoolVolume(ctx, v.Pool, v.Name)
		if err == nil {
			err = s.store.Tag(ctx, Stored{*have, s.place(v)}, map[string]string{app.KeyAdoptedBy: strconv.Itoa(s.Generation)})
		}
		if err != nil {
			return fmt.Errorf("could not tag volume %s: %w", v.Name, err)
		}
	}
	return nil
}

// generationOf returns an instance's unshared volumes.
func (s *Store) generationOf(i *inventory.Instance) []Volume {
	var all []Volume
	for _, v := range s.Volumes {
		if device := i.OwnDevices[v.Name]; !v.Shared && device["type"] == "disk" && device["source"] != "" {
			all = append(all, Volume{Want: v, Name: i.VolumeAt(v.Name), Pool: device["pool"]})
		}
	}
	return all
}

// MarkUnneeded marks an instance's volumes as unneeded after the instance has left the App's cluster. If this apply is interrupted, a later apply
// deletes them. A volume whose data no other member has is kept.
func (s *Store) MarkUnneeded(ctx context.Context, i *inventory.Instance) error {
	for _, v := range s.generationOf(i) {
		if slices.Contains(s.irreplaceable, v.Want) && i.HasServed() {
			s.Warn(Kept, "volume %s of %s is kept with its data, because the cluster doesn't replicate it. Copy what you need, and then delete it.",
				v.Name, i.Name)
			continue
		}
		if err := s.setPhase(ctx, s.on(i.Node), v.Pool, v.Name, app.Candidate); err != nil && !errors.Is(err, incus.ErrNotFound) {
			return err
		}
	}
	return nil
}

// setPhase sets a volume's phase tag. It ignores volumes that don't belong to the App.
func (s *Store) setPhase(ctx context.Context, at Incus, pool, name string, phase app.Phase) error {
	have, etag, err := at.GetStoragePoolVolume(ctx, pool, name)
	if err != nil {
		return fmt.Errorf("could not read volume %s: %w", name, err)
	}
	if have.Config[app.KeyApp] != s.App || have.Config[app.KeyPhase] == string(phase) {
		return nil
	}
	put := have.Put()
	put.Config = maps.Clone(put.Config)
	put.Config[app.KeyPhase] = string(phase)
	if err := at.UpdateStoragePoolVolume(ctx, pool, name, put, etag); err != nil {
		return fmt.Errorf("could not write %s = %s on volume %s: %w", app.KeyPhase, phase, name, err)
	}
	return nil
}

// DeleteGeneration cleans up after an instance is deleted. It deletes the instance's volumes if they were never promoted, or if MarkUnneeded has
// marked them as unneeded.
func (s *Store) DeleteGeneration(ctx context.Context, i *inventory.Instance) error {
	at := s.on(i.Node)
	for _, v := range s.generationOf(i) {
		have, _, err := at.GetStoragePoolVolume(ctx, v.Pool, v.Name)
		if err == nil && (!s.owns(have, v) || have.Config[app.KeyPhase] != string(app.Candidate)) || errors.Is(err, incus.ErrNotFound) {
			continue
		}
		if err == nil {
			err = s.delete(ctx, at, v.Pool, v.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// DeleteCreatedFor deletes a candidate's unshared volumes if the apply that created the candidate also created them. The candidate must
// already be deleted and must never have served.
func (s *Store) DeleteCreatedFor(ctx context.Context, candidate *inventory.Instance) error {
	run := candidate.FirstRun()
	for device, mounted := range candidate.Mounts {
		at := s.at(candidate.LocationOf(device))
		have, _, err := at.GetStoragePoolVolume(ctx, mounted.Pool, mounted.Volume)
		if errors.Is(err, incus.ErrNotFound) {
			continue
		}
		if err == nil &&
			(run == "" || have.Config[app.KeyRun] != run || have.Config[app.KeyApp] != s.App || app.InCurrentFormat(have.Config)[app.KeyReplica] == "") {
			continue
		}
		if err == nil {
			err = s.deleteCreated(ctx, at, mounted.Pool, mounted.Volume)
		}
		if err != nil && !errors.Is(err, incus.ErrInUse) {
			return err
		}
	}
	return nil
}

// Adopt finds the volumes left over from an earlier cluster of the App, so that the new cluster starts with their data.
func (s *Store) Adopt(ctx context.Context) error {
	if len(s.Volumes) == 0 {
		return nil
	}
	all, err := s.List(ctx)
	if err != nil {
		return fmt.Errorf("could not look for volumes left by an earlier App with the same name: %w", err)
	}
	data, _ := split(all)
	found := map[volumeKey]Stored{}
	for _, have := range data {
		if other, there := found[have.key()]; !there || have.newerThan(other) {
			found[have.key()] = have
		}
	}
	s.adopted = map[volumeKey]string{}
	for at, have := range found {
		s.adopted[at] = have.Name
		s.restored = s.restored || have.Config[app.KeyRestoring] != ""
	}
	return nil
}

// LeftBy returns the names of the volumes, by their key in the configuration, that the deleted instance of a replica has mounted. It returns none unless all
// of them exist. A volume of an earlier generation doesn't count: it is only kept, and may have a history that the cluster has abandoned.
func (s *Store) LeftBy(ctx context.Context, key string, generation int) (map[string]string, error) {
	all, err := s.OfMembers(ctx)
	if err != nil {
		return nil, err
	}

	names := map[string]string{}
	for _, v := range s.Volumes {
		if !s.perGeneration(v) {
			continue
		}
		left := slices.DeleteFunc(slices.Clone(all), func(have Stored) bool {
			adoptedBy, _ := strconv.Atoi(have.Config[app.KeyAdoptedBy])
			return have.key() != volumeKey{key, v.Name} || have.Config[app.KeyPhase] == string(app.Candidate) ||
				max(app.VolumeGeneration(have.Name), adoptedBy) < generation
		})
		if len(left) == 0 {
			return nil, nil
		}
		newest := slices.MaxFunc(left, func(a, b Stored) int { return app.VolumeGeneration(a.Name) - app.VolumeGeneration(b.Name) })
		names[v.Name] = newest.Name
	}
	return names, nil
}

// Resume makes the new instance of a replica mount the volumes that LeftBy has returned.
func (s *Store) Resume(key string, names map[string]string) {
	if s.adopted == nil {
		s.adopted = map[volumeKey]string{}
	}
	for volume, name := range names {
		s.adopted[volumeKey{key, volume}] = name
	}
}

// DataElsewhere reports whether i mounts other volumes than those that Adopt chose for its replica. That happens if an update was interrupted,
// i is its candidate, and the old instance has since been deleted.
func (s *Store) DataElsewhere(key string, i *inventory.Instance) bool {
	for _, v := range s.Volumes {
		if adopted, mounted := s.adopted[volumeKey{key, v.Name}], i.VolumeAt(v.Name); adopted != "" && mounted != "" && adopted != mounted {
			return true
		}
	}
	return false
}

// newerThan reports whether v has newer data than other. It prefers, in this order: a promoted volume, a volume that no major upgrade has
// replaced, and the higher generation.
func (v Stored) newerThan(other Stored) bool {
	if a, b := v.Config[app.KeyPhase] != string(app.Candidate), other.Config[app.KeyPhase] != string(app.Candidate); a != b {
		return a
	}
	if a, b := v.Config[app.KeyReplacedAt] == "", other.Config[app.KeyReplacedAt] == ""; a != b {
		return a
	}
	return app.VolumeGeneration(v.Name) > app.VolumeGeneration(other.Name)
}

// DeleteUnusedGenerations cleans up after interrupted applies: it deletes unattached volumes that were never promoted, or that MarkUnneeded has marked
// as unneeded.
func (s *Store) DeleteUnusedGenerations(ctx context.Context) error {
	if len(s.Volumes) == 0 {
		return nil
	}
	all, err := s.List(ctx)
	if err != nil {
		return err
	}
	for _, v := range all {
		if v.Config[app.KeyPhase] != string(app.Candidate) || v.Config[app.KeyCopyOf] != "" || len(v.UsedBy) > 0 {
			continue
		}
		if err := s.delete(ctx, s.at(v.Location), v.Pool, v.Name); err != nil && !errors.Is(err, incus.ErrInUse) {
			s.Warn(leftBehind, "could not delete the unused volume %s in %s: %s. The next apply that changes the App deletes it.", v.Name, v.Location, err)
		}
	}
	return nil
}
