package volume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// If a replica moves to another pool or node, its volumes are copied there; see also CopyAhead. A copy has a temporary name until
// it is complete, and its tags record its source and progress. The source stays intact for a rollback, and is deleted once the new instance
// has proved healthy.

// dataCopy is a volume that moves to another pool or node.
type dataCopy struct {
	Volume
	from     inventory.Location
	to       inventory.Location
	complete bool   // copied by an earlier apply, and no instance has used the source since
	under    string // temporary name of the copy; empty until this apply starts copying
	lost     bool   // the answer to the copy request was lost
	ahead    bool   // CopyAhead has made a first copy
	based    bool   // the source and the copy may have BaseSnapshot
	inPlace  bool   // it is part of a Transfer: the copy has the name and the tags of its source from the start
	clone    string // for a Transfer: the temporary name that replaceWithClone needs
}

// FindMoves finds the volumes that have to be copied for the replica's next instance.
func (s *Set) FindMoves(old *inventory.Instance) {
	s.copies = nil
	for _, v := range s.movable() {
		if mounted, there := old.Mounts[v.Want.Name]; !there || mounted.Volume != v.Name || v.Want.Existing != "" {
			continue
		}
		if from, to := old.LocationOf(v.Want.Name), s.place(v); from != to {
			s.copies = append(s.copies, &dataCopy{Volume: v, from: from, to: to, complete: s.Candidate != nil})
		}
	}
}

// Moves reports whether any volume has to be copied.
func (s *Set) Moves() bool { return len(s.copies) > 0 }

func (s *Set) copyOf(v Volume) *dataCopy {
	for _, c := range s.copies {
		if c.Name == v.Name {
			return c
		}
	}
	return nil
}

// tag formats p as a value of app.KeyCopyOf: "pool" or "pool@node".
func tag(p inventory.Location) string {
	if p.Node == "" {
		return p.Pool
	}
	return p.Pool + "@" + p.Node
}

// ClearCopies deletes the copies that earlier applies left at the destination. It returns an error if a name is taken by a volume that
// isn't such a copy.
func (s *Set) ClearCopies(ctx context.Context, old *inventory.Instance) error {
	if err := s.store.sweepCopies(ctx, func(v Stored) bool { return v.Config[app.KeyPhase] == string(app.Copying) && s.hasElsewhere(v) }); err != nil {
		return err
	}
	for _, c := range s.copies {
		if c.complete {
			continue
		}
		have, _, err := s.store.at(c.to).GetStoragePoolVolume(ctx, c.Pool, c.Name)
		if errors.Is(err, incus.ErrNotFound) {
			continue
		}
		if err == nil {
			err = s.store.occupied(have, c.Volume)
		}
		switch {
		case err != nil:
			return fmt.Errorf("could not read volume %s in %s: %w", c.Name, c.to, err)
		case have.Config[app.KeyPhase] == string(app.Active) && have.Config[app.KeyCopyOf] == tag(c.from) && old.Suspended:
			c.complete = true // an earlier apply promoted this copy, so it has the latest data even though its instance is gone
		default:
			if err := s.store.deleteCopy(ctx, c.to, have); err != nil {
				return fmt.Errorf("could not remove the copy of volume %s in %s, left over from an earlier apply: %w", c.Name, c.to, err)
			}
		}
	}
	return nil
}

// occupied returns an error unless the volume at the destination is a leftover copy of v, which is safe to replace.
func (s *Store) occupied(have *incus.StorageVolume, v Volume) error {
	switch {
	case !s.owns(have, v):
		return s.foreign()
	case have.Config[app.KeyCopyOf] == "":
		return fmt.Errorf("%w: a volume with this name already exists there and may contain data: rename it, or delete it if you don't need it", inventory.ErrExists)
	}
	return nil
}

// Copy copies the volumes found by FindMoves. It can take a long time and can be cancelled.
func (s *Set) Copy(ctx context.Context) error {
	for _, c := range s.copies {
		if c.complete {
			continue
		}
		if err := s.copy(ctx, c); err != nil {
			return fmt.Errorf("could not copy volume %s from %s to %s: %w", c.Name, c.from, c.to, err)
		}
	}
	return nil
}

func (s *Set) copy(ctx context.Context, c *dataCopy) error {
	source, err := s.readSource(ctx, c)
	if err != nil {
		return err
	}
	before, err := s.store.lastStarts(ctx, source)
	if err != nil {
		return err
	}
	if c.ahead {
		err = s.refresh(ctx, c, source)
	} else {
		err = s.sendFullCopy(ctx, c, source)
	}
	if err == nil {
		err = s.replaceWithClone(ctx, c)
	}
	if err == nil {
		if err = s.store.verify(ctx, c, source, before); err != nil {
			err = fmt.Errorf("the copy may differ from its source: %w", err)
		}
	}
	if err != nil && c.ahead && ctx.Err() == nil && !errors.Is(err, incus.ErrOutcomeUnknown) {
		if err = s.discardFirstCopy(ctx, c, err); err == nil {
			return s.copy(ctx, c)
		}
	}
	if err != nil || c.inPlace {
		return err
	}
	if err := s.store.setCopyPhase(ctx, c.to, c.under, app.Candidate); err != nil {
		return err
	}
	return s.renameCopy(ctx, c)
}

// readSource returns the volume to copy. It removes the tags that an earlier move has left on it.
func (s *Set) readSource(ctx context.Context, c *dataCopy) (*incus.StorageVolume, error) {
	source, etag, err := s.store.at(c.from).GetStoragePoolVolume(ctx, c.from.Pool, c.Name)
	if err != nil || c.inPlace {
		return source, err
	}
	if !s.store.owns(source, c.Volume) {
		return nil, s.store.foreign()
	}
	if put, tagged := withoutCopyTags(source); tagged {
		err = s.store.at(c.from).UpdateStoragePoolVolume(ctx, c.from.Pool, c.Name, put, etag)
	}
	return source, err
}

// send copies a volume under its temporary name, or refreshes that copy.
func (s *Set) send(ctx context.Context, c *dataCopy, source *incus.StorageVolume, refresh bool) error {
	config, err := s.copyConfig(c, source)
	if err != nil {
		return err
	}
	c.under = s.store.tempCopyName(c.Name)
	if c.inPlace {
		c.under = c.Name
	}
	s.store.Log(ctx, "copy volume "+c.Name, map[string]any{
		"from": c.from.String(), "to": c.to.String(), "under": c.under, "only_changes": refresh, app.LogStep: "",
	})
	from := incus.StorageVolumeSource{Pool: c.from.Pool, Name: c.Name, Location: c.from.Node, Project: s.store.Project, Refresh: refresh}
	op, err := s.copier(c).CopyStoragePoolVolume(ctx, c.Pool, from, incus.StorageVolume{Name: c.under, Description: source.Description, Config: config})
	if err == nil {
		err = op.Wait(ctx)
	}
	c.lost = errors.Is(err, incus.ErrOutcomeUnknown)
	return err
}

func (s *Set) renameCopy(ctx context.Context, c *dataCopy) error {
	err := s.store.at(c.to).RenameStoragePoolVolume(ctx, c.Pool, c.under, c.Name)
	if err == nil {
		return nil
	}
	// The rename may have worked although the answer was lost.
	if have, _, look := s.store.at(c.to).GetStoragePoolVolume(ctx, c.Pool, c.Name); look == nil && have.Config[app.KeyRun] == s.store.Run && have.Config[app.KeyCopyOf] == tag(c.from) {
		return nil
	}
	return fmt.Errorf("could not rename the copy %s to %s: %w", c.under, c.Name, err)
}

// copier returns a client for the node that makes the copy: the source's node for a copy from a local to a shared pool, otherwise the new
// instance's node.
func (s *Set) copier(c *dataCopy) Incus {
	if c.from.Node != "" && c.to.Node == "" {
		return s.store.at(c.from)
	}
	return s.here()
}

// copyConfig returns the configuration of a copy: the source's keys, the configured size, and the tags of an incomplete copy. If the pool
// changes, it leaves out driver-specific keys.
func (s *Set) copyConfig(c *dataCopy, source *incus.StorageVolume) (map[string]string, error) {
	config := map[string]string{}
	for key, value := range source.Config {
		kind, _, _ := strings.Cut(key, ".")
		switch {
		case key == "volatile.uuid": // this key is unique to each volume, so don't copy it
		case c.Pool == c.from.Pool, kind == "user", kind == "size", kind == "security", kind == "snapshots", kind == "volatile":
			config[key] = value
		}
	}
	if c.inPlace {
		config[app.KeyMove] = moveIncomplete
		return config, nil
	}
	grows, err := needsResize(c.Want, source.Config)
	if err != nil {
		return nil, err
	}
	maps.Copy(config, s.tags(c.Volume))
	if size, sized := source.Config["size"]; !grows && sized {
		config["size"] = size
	}
	excludeSnapshotsFromSize(config, fleet.Find(s.store.Pools, c.Pool))
	config[app.KeyRun], config[app.KeyCopyOf], config[app.KeyPhase] = s.store.Run, tag(c.from), string(app.Copying)
	return config, nil
}

// SetCopyPhase records on the copied volumes how far the move has progressed.
func (s *Set) SetCopyPhase(ctx context.Context, phase app.Phase) error {
	var all []error
	for _, c := range s.copies {
		if err := s.store.setCopyPhase(ctx, c.to, c.Name, phase); err != nil {
			all = append(all, fmt.Errorf("could not write %s = %s on volume %s: %w", app.KeyPhase, phase, c.Name, err))
		}
	}
	return errors.Join(all...)
}

func (s *Store) setCopyPhase(ctx context.Context, at inventory.Location, name string, phase app.Phase) error {
	have, _, err := s.at(at).GetStoragePoolVolume(ctx, at.Pool, name)
	if err != nil || have.Config[app.KeyCopyOf] == "" {
		return err
	}
	return s.setPhase(ctx, s.at(at), at.Pool, name, phase)
}

// withoutCopyTags returns an update that removes the tags marking v as a copy, and reports whether v has them.
func withoutCopyTags(v *incus.StorageVolume) (incus.StorageVolumePut, bool) {
	put := v.Put()
	put.Config = maps.Clone(put.Config)
	delete(put.Config, app.KeyCopyOf)
	delete(put.Config, app.KeyPhase)
	return put, len(put.Config) != len(v.Config)
}

// DeleteCopies deletes the copied volumes during a rollback. If a deletion fails, a later apply finds the copy by its tags and deletes it.
func (s *Set) DeleteCopies(ctx context.Context) {
	for _, c := range s.copies {
		if c.based {
			_ = s.store.deleteBaseSnapshot(ctx, c.source()) // or else package restore prunes it
		}
		names := []string{c.Name}
		if c.under != "" {
			names = append(names, c.under)
		}
		for _, name := range names {
			if err := s.deleteCopy(ctx, c, name); err != nil {
				s.store.warnCopy(name, c.to, err)
			}
		}
	}
}

func (s *Store) warnCopy(name string, at inventory.Location, err error) {
	s.Warn(leftBehind, "could not delete the unused volume copy %s in %s: %s. The next apply that changes the App deletes it.", name, at, err)
}

// deleteCopy deletes a copy by name. If the answer to the copy request was lost, it waits for a while, because the copy may still appear.
func (s *Set) deleteCopy(ctx context.Context, c *dataCopy, name string) error {
	for deadline := s.store.Clock.Now().Add(retry.LateResponse); ; {
		have, _, err := s.store.at(c.to).GetStoragePoolVolume(ctx, c.Pool, name)
		switch {
		case errors.Is(err, incus.ErrNotFound) && name == c.under && c.lost && s.store.Clock.Now().Before(deadline):
			if err := s.store.Clock.Sleep(ctx, retry.PollInterval); err != nil {
				return err
			}
			continue
		case errors.Is(err, incus.ErrNotFound):
			return nil
		case err != nil:
			return err
		case !s.store.owns(have, c.Volume) || have.Config[app.KeyCopyOf] == "":
			return nil
		}
		return s.store.deleteCopy(ctx, c.to, have)
	}
}
