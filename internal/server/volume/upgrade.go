package volume

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// A major upgrade changes only clones: copies of the old instance's volumes in the same pool. The old volumes are kept for a while.

// Clone copies the replica's own volumes, and makes the replica use the clones until DeleteClones is called. It returns the clones.
func (s *Set) Clone(ctx context.Context) ([]Volume, error) {
	stored, err := s.store.List(ctx)
	if err != nil {
		return nil, err
	}
	var all []Volume
	names := map[volumeKey]string{}
	for _, v := range s.All() {
		if !s.store.perGeneration(v.Want) {
			continue
		}
		key, generation := volumeKey{s.Key, v.Want.Name}, s.Generation
		for _, have := range stored { // a destroyed App of the same name may have left volumes with higher generations
			if have.key() == key {
				generation = max(generation, app.VolumeGeneration(have.Name)+1)
			}
		}
		clone := v
		clone.Name = app.VolumeOfGeneration(app.VolumeName(s.store.App, s.Key, v.Want.Name, false), generation)
		if err := s.clone(ctx, v, clone.Name); err != nil {
			return nil, fmt.Errorf("could not copy volume %s to %s: %w", v.Name, clone.Name, err)
		}
		all, names[key] = append(all, clone), clone.Name
	}
	s.store.adopted = names
	return all, nil
}

// clone copies a volume. Until CompleteClones, the clone is tagged as an incomplete copy, so that it never counts as the App's data.
func (s *Set) clone(ctx context.Context, v Volume, name string) error {
	source, _, err := s.here().GetStoragePoolVolume(ctx, v.Pool, v.Name)
	if err != nil {
		return err
	}
	config, err := s.copyConfig(&dataCopy{Volume: v, from: s.place(v)}, source)
	if err != nil {
		return err
	}
	config[app.KeyUpgradeOf] = v.Name
	delete(config, app.KeyReplacedAt)
	from := incus.StorageVolumeSource{Pool: v.Pool, Name: v.Name, Project: s.store.Project, VolumeOnly: true}
	return s.store.copyInPool(ctx, s.Node, from, incus.StorageVolume{Name: name, Description: source.Description, Config: config})
}

// CompleteClones marks the cloned volumes as complete, but not in service yet.
func (s *Set) CompleteClones(ctx context.Context) error {
	for _, v := range s.All() {
		if !s.store.perGeneration(v.Want) {
			continue
		}
		if err := s.store.setTags(ctx, s.here(), v.Pool, v.Name, map[string]string{app.KeyCopyOf: "", app.KeyPhase: string(app.Candidate)}); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) clonesOf(ctx context.Context, old *inventory.Instance) ([]Stored, error) {
	all, err := s.List(ctx)
	return slices.DeleteFunc(all, func(v Stored) bool {
		return v.Config[app.KeyUpgradeOf] == "" || v.Config[app.KeyUpgradeOf] != old.Mounts[v.Config[app.KeyVolume]].Volume
	}), err
}

// CheckClones returns an error if clients may have written to a clone of an instance's volumes.
func (s *Store) CheckClones(ctx context.Context, old *inventory.Instance) error {
	clones, err := s.clonesOf(ctx, old)
	for _, v := range clones {
		err = cmp.Or(err, v.checkUnpromoted())
	}
	return err
}

// DeleteClones deletes the clones of an instance's volumes. It returns an error if a clone is promoted.
func (s *Store) DeleteClones(ctx context.Context, old *inventory.Instance) error {
	s.adopted = nil
	clones, err := s.clonesOf(ctx, old)
	if err != nil {
		return err
	}
	for _, v := range clones {
		if err := v.checkUnpromoted(); err != nil {
			return err
		}
		if err := s.deleteCopy(ctx, v.Location, &v.StorageVolume); err != nil {
			return err
		}
	}
	return nil
}

// DiscardClones marks the clones of an instance's volumes for deletion by a destroy, unless they are promoted.
func (s *Store) DiscardClones(ctx context.Context, old *inventory.Instance) error {
	clones, err := s.clonesOf(ctx, old)
	for _, v := range clones {
		if err == nil && v.checkUnpromoted() == nil {
			err = s.setTags(ctx, s.at(v.Location), v.Pool, v.Name, map[string]string{app.KeyRetain: "false"})
		}
	}
	return err
}

// checkUnpromoted returns an error if clients may have written to a clone.
func (v Stored) checkUnpromoted() error {
	if v.Config[app.KeyPhase] != string(app.Active) {
		return nil
	}
	return fmt.Errorf("volume %s in %s contains upgraded data that clients may have changed. To continue with the old data, delete that volume. "+
		"To continue with the upgraded data, delete the App's instances and the volumes of all other replicas, then apply the new version", v.Name, v.Location)
}

// KeepReplaced tags the volumes of an instance as the data of an old major version, and returns their names.
func (s *Store) KeepReplaced(ctx context.Context, old *inventory.Instance) ([]string, error) {
	clones, err := s.clonesOf(ctx, old)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, v := range clones {
		name := v.Config[app.KeyUpgradeOf]
		tags := map[string]string{app.KeyReplacedAt: s.Clock.Now().UTC().Format(time.RFC3339), app.KeyVersion: old.Tags.Version}
		if err := s.setTags(ctx, s.at(v.Location), v.Pool, name, tags); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}

// Replaced returns the unused volumes that KeepReplaced has tagged. Those of an earlier release lack app.KeyVersion.
func (s *Store) Replaced(ctx context.Context) ([]Stored, error) {
	all, err := s.List(ctx)
	return slices.DeleteFunc(all, func(v Stored) bool { return v.Config[app.KeyReplacedAt] == "" || len(v.UsedBy) > 0 }), err
}

// DiscardDuplicates marks a volume of i for deletion if `writer` mounts a different volume as the same device. A destroy deletes marked
// volumes even with `retain = true`, because a new App can't start with the data of two major versions.
func (s *Store) DiscardDuplicates(ctx context.Context, i, writer *inventory.Instance) error {
	all, err := s.List(ctx)
	if err != nil {
		return err
	}
	for _, v := range all {
		device := v.Config[app.KeyVolume]
		kept := writer.VolumeAt(device)
		if v.Name != i.VolumeAt(device) || v.Node != "" && v.Node != i.Node || v.Pool != i.Mounts[device].Pool || kept == "" || kept == v.Name {
			continue
		}
		if err := s.setTags(ctx, s.at(v.Location), v.Pool, v.Name, map[string]string{app.KeyPhase: string(app.Candidate), app.KeyRetain: "false"}); err != nil {
			return err
		}
	}
	return nil
}

// DeleteReplaced deletes the volumes that KeepReplaced tagged before the given time. A volume that is back in use is untagged instead.
func (s *Store) DeleteReplaced(ctx context.Context, before time.Time) error {
	all, err := s.List(ctx)
	if err != nil {
		return err
	}
	for _, v := range all {
		switch at, invalid := time.Parse(time.RFC3339, v.Config[app.KeyReplacedAt]); {
		case invalid != nil:
		case len(v.UsedBy) > 0:
			err = s.setTags(ctx, s.at(v.Location), v.Pool, v.Name, map[string]string{app.KeyReplacedAt: "", app.KeyVersion: ""})
		case at.Before(before):
			s.Log(ctx, "delete the data of an old major version", map[string]any{"volume": v.Name})
			err = s.delete(ctx, s.at(v.Location), v.Pool, v.Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// setTags changes tags of a volume. An empty value removes a tag.
func (s *Store) setTags(ctx context.Context, at Incus, pool, name string, tags map[string]string) error {
	have, etag, err := at.GetStoragePoolVolume(ctx, pool, name)
	if err == nil {
		put := have.Put()
		put.Config = maps.Clone(put.Config)
		maps.Copy(put.Config, tags)
		maps.DeleteFunc(put.Config, func(_, value string) bool { return value == "" })
		err = at.UpdateStoragePoolVolume(ctx, pool, name, put, etag)
	}
	if err != nil {
		return fmt.Errorf("could not update the provider's metadata on volume %s: %w", name, err)
	}
	return nil
}
