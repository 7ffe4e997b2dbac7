package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Replica contains the facts about a replica that determine the names, locations and owners of its volumes.
type Replica struct {
	Key           string
	Node          string // node of the replica's new instance
	Generation    int
	Current       *inventory.Instance // the active instance; nil for none
	Candidate     *inventory.Instance // candidate reused from an interrupted apply; nil for none
	JoinsCluster  bool                // whether the new instance copies its data from other members of the App's cluster
	KeepsInstance bool                // whether the replica keeps its current instance
	Owner         string              // "UID" or "UID:GID" that owns new volumes; empty for root
	Open          bool                // make new root-owned volumes world-writable, because the software may not run as root
	UID, GID      int                 // own the files that are copied into the volume of a stack

	DataFolders []string // the folders of the current instance that may have data; see plan.DesiredState.DataFolders
}

// Volume is a custom volume of a replica.
type Volume struct {
	Want renderer.Volume
	Name string // name of the volume in Incus
	Pool string
}

// Set manages the volumes of one replica.
type Set struct {
	Replica

	store   *Store
	created []Volume // volumes that this apply created
	unused  []Volume // volumes that no instance has used yet
	copies  []*dataCopy
}

// Of returns the volumes of a replica.
func (s *Store) Of(r Replica) *Set { return &Set{Replica: r, store: s} }

// All returns the replica's volumes with their names and pools.
func (s *Set) All() []Volume {
	var all []Volume
	for _, v := range s.store.Volumes {
		all = append(all, Volume{Want: v, Name: s.name(v), Pool: s.pool(v)})
	}
	return all
}

// Unshared returns the volumes that only this replica writes to.
func (s *Set) Unshared() []Volume {
	return slices.DeleteFunc(s.All(), func(v Volume) bool { return v.Want.Shared })
}

// withFiles returns the volumes into which the provider may write files for the replica.
func (s *Set) withFiles() []Volume {
	return slices.DeleteFunc(s.All(), func(v Volume) bool { return v.Want.Shared && v.Want.Common == nil })
}

// movable returns the volumes that follow the replica to another pool or node.
func (s *Set) movable() []Volume {
	if s.store.ofStack {
		return nil
	}
	return s.Unshared()
}

// pool returns the pool of a volume: the configured one, else the current one, else the default.
func (s *Set) pool(v renderer.Volume) string {
	now := ""
	if s.Current != nil {
		now = s.Current.Mounts[v.Name].Pool
	}
	if v.Common != nil {
		now = cmp.Or(v.Common.Pool, now)
	}
	return cmp.Or(v.Pool, now, s.store.DefaultPool)
}

func (s *Set) name(v renderer.Volume) string {
	if v.Existing != "" {
		return v.Existing
	}
	if v.Common != nil {
		return v.Common.Name()
	}
	name := app.VolumeName(s.store.App, s.Key, v.Name, v.Shared || s.store.FixedName)
	if !s.store.perGeneration(v) {
		return name
	}
	current, fresh := s.Current, app.VolumeOfGeneration(name, s.Generation)
	if s.JoinsCluster {
		if current.VolumeAt(v.Name) == fresh { // the current instance has taken over a volume of an earlier cluster
			fresh = app.VolumeOfGeneration(name, s.Generation+1)
		}
		current = nil // the new instance gets new volumes
	}
	return cmp.Or(s.Candidate.VolumeAt(v.Name), s.store.adopted[volumeKey{s.Key, v.Name}], current.VolumeAt(v.Name), fresh)
}

// here returns a client for the replica's node.
func (s *Set) here() Incus { return s.store.on(s.Node) }

// place returns where v will be stored after this apply.
func (s *Set) place(v Volume) inventory.Location {
	if s.KeepsInstance && s.Current != nil {
		if mounted, there := s.Current.Mounts[v.Want.Name]; there && mounted.Volume == v.Name {
			return s.Current.LocationOf(v.Want.Name)
		}
	}
	return s.store.place(s.Node, v.Pool)
}

// isNew reports whether this apply created v.
func (s *Set) isNew(v Volume) bool {
	return slices.ContainsFunc(s.created, func(c Volume) bool { return c.Name == v.Name && c.Pool == v.Pool })
}

// Provide creates missing volumes and grows volumes to their configured size. Volumes never shrink. Volumes configured with `existing` are
// only checked.
func (s *Set) Provide(ctx context.Context) error {
	for _, v := range s.All() {
		if s.copyOf(v) != nil {
			continue
		}
		if err := s.provide(ctx, v); err != nil {
			return fmt.Errorf("volume %s in pool %s: %w", v.Name, v.Pool, err)
		}
	}
	return nil
}

func (s *Set) provide(ctx context.Context, v Volume) error {
	if v.Want.Shared {
		s.store.sharing.Lock()
		defer s.store.sharing.Unlock()
	}
	have, etag, err := s.here().GetStoragePoolVolume(ctx, v.Pool, v.Name)
	if errors.Is(err, incus.ErrNotFound) && v.Want.Existing == "" {
		return s.create(ctx, v)
	}
	if v.Want.Existing != "" {
		found, err := s.checkExisting(ctx, v, have, err)
		if err == nil && len(found) > 0 {
			err = found[0].Err
		}
		return err
	}
	if err != nil {
		return err
	}
	if !s.store.owns(have, v) {
		return s.store.foreign()
	}
	if err := app.CheckFormatTag("it", have.Config); err != nil {
		return err
	}
	if deleted, err := s.deleteLeftover(ctx, have, v); err != nil {
		return err
	} else if deleted {
		return s.create(ctx, v)
	}
	if have.Config[incus.LastIDMapKey] == "" && !v.Want.Shared && !s.isNew(v) { // an earlier apply was interrupted after it had created the volume
		s.unused = append(s.unused, v)
	}
	put := have.Put()
	put.Config = maps.Clone(put.Config)
	if s.Current == nil && !s.store.perGeneration(v.Want) {
		put, _ = withoutCopyTags(have) // a copy from an interrupted move becomes the replica's normal volume
	}
	put.Config = app.InCurrentFormat(put.Config)
	maps.Copy(put.Config, s.tags(v))
	delete(put.Config, unusedKey)
	larger, err := needsToGrow(v.Want, have)
	if err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	if !larger {
		if size, ok := have.Config["size"]; ok {
			put.Config["size"] = size
		} else {
			delete(put.Config, "size")
		}
	}
	excludeSnapshotsFromSize(put.Config, fleet.Find(s.store.Pools, v.Pool))
	if maps.Equal(put.Config, have.Config) {
		return nil
	}
	return s.here().UpdateStoragePoolVolume(ctx, v.Pool, v.Name, put, etag)
}

func (s *Set) create(ctx context.Context, v Volume) error {
	s.created = append(s.created, v) // record it first, in case the response is lost; Undo verifies that this apply created it
	s.store.Log(ctx, "create volume "+v.Name, map[string]any{"pool": v.Pool})
	config := s.tags(v)
	config[app.KeyRun] = s.store.Run
	excludeSnapshotsFromSize(config, fleet.Find(s.store.Pools, v.Pool))
	if uid, gid, _ := strings.Cut(cmp.Or(v.Want.Owner, s.Owner), ":"); uid != "" {
		config["initial.uid"], config["initial.gid"] = uid, cmp.Or(gid, "0")
	} else if s.Open {
		config["initial.mode"] = "0777"
	}
	if v.Want.Mode != "" {
		config["initial.mode"] = v.Want.Mode
	}
	if s.store.perGeneration(v.Want) {
		config[app.KeyPhase] = string(app.Candidate)
	}
	description := fmt.Sprintf("volume %s of App %s", v.Want.Name, s.store.App)
	if of := v.Want.Common; of != nil {
		description = fmt.Sprintf("volume %s of stack %s", of.Key, of.Owner)
	}

	volume := incus.StorageVolume{Name: v.Name, Description: description, Config: config}
	if seed, there := s.store.seeds[volumeKey{s.Key, v.Want.Name}]; there && s.store.perGeneration(v.Want) {
		return s.cloneSeed(ctx, seed, v, volume)
	}
	s.unused = append(s.unused, v)
	return s.here().CreateStoragePoolVolume(ctx, v.Pool, volume)
}

// Unused reports whether any volume has never been used and so needs Fill.
func (s *Set) Unused() bool { return len(s.unused) > 0 }

// Fill initializes each new volume with the image's files at its mount path, as Docker does. The volume also gets the owner and mode of the
// image's directory, unless they are configured. The instance must be stopped. Fill does nothing on Incus 6.0, which supports neither
// copying files to volumes nor OCI images.
func (s *Set) Fill(ctx context.Context, instance string, written renderer.WrittenPaths) error {
	for _, v := range s.unused {
		owner := v.Want.Owner == "" && v.Want.Mode == "" && (s.Owner == "" || v.Want.Common != nil) // the services of a stack may have different users
		if pool := fleet.Find(s.store.Pools, v.Pool); pool.OnBlockDevices() || app.IsTrue(pool.Config["volume.zfs.block_mode"]) {
			// initdb refuses a folder that is not empty.
			if err := s.writeToVolume(ctx, v, []incus.VolumeFile{{Path: "/lost+found", Remove: true}}); err != nil && !errors.Is(err, incus.ErrUnsupported) {
				return err
			}
		}
		if (v.Want.Common != nil && v.Want.Common.Empty) || s.takesOver(v) {
			continue
		}
		fill := func() error {
			return s.here().FillStoragePoolVolume(ctx, v.Pool, v.Name, instance, written.Of(v.Want.Path), owner)
		}
		err := fill()
		if errors.Is(err, incus.ErrBusy) && s.store.Clock.Sleep(ctx, retry.FileServerDelay) == nil { // the instance's file server was exiting
			err = fill()
		}
		if err != nil && !errors.Is(err, incus.ErrUnsupported) {
			return fmt.Errorf("could not copy the image's files at %s to volume %s: %w", v.Want.Path, v.Name, err)
		}
	}
	return nil
}

// tags returns the configuration of a volume: its tags and its size.
func (s *Set) tags(v Volume) map[string]string {
	if v.Want.Common != nil {
		return commonTags(v.Want)
	}
	config := map[string]string{app.KeyFormat: app.FormatTag, app.KeyApp: s.store.App, app.KeyVolume: v.Want.Name, app.KeyRetain: fmt.Sprint(!v.Want.Discard)}
	if !v.Want.Shared {
		config[app.KeyReplica] = s.Key
	}
	if v.Want.Size != "" {
		config["size"] = v.Want.Size
	}
	return config
}

// HasNewVolumes reports whether this apply may have created a volume.
func (s *Set) HasNewVolumes() bool { return len(s.created) > 0 }

// Undo deletes the volumes that this apply created, unless clients may have written to them.
func (s *Set) Undo(ctx context.Context) error {
	for _, v := range s.created {
		have, _, err := s.here().GetStoragePoolVolume(ctx, v.Pool, v.Name)
		if errors.Is(err, incus.ErrNotFound) || err == nil && have.Config[app.KeyRun] != s.store.Run {
			continue // never created, or replaced by another volume
		}
		if err == nil {
			err = s.store.deleteCreated(ctx, s.here(), v.Pool, v.Name)
		}
		if (v.Want.Shared || v.Want.Common != nil) && errors.Is(err, incus.ErrInUse) {
			continue // still in use; the last replica to roll back deletes it
		}
		if err != nil {
			return err
		}
	}
	s.created = nil
	return nil
}

// Check returns a problem for each volume that the new instance of a task can't use, for example because its name is taken.
func (s *Set) Check(ctx context.Context, t plan.Task) ([]inventory.Problem, error) {
	var all []inventory.Problem
	moves, leftovers := t.MovesData, len(t.Discard) > 0 // an earlier apply may have left copies behind
	for _, v := range s.All() {
		node := s.Node
		if s.Current != nil && !moves(v.Want.Name) {
			node = s.Current.Node
		}
		if v.Pool == "" {
			continue // reported elsewhere
		}
		if s.store.Cluster && node == "" {
			found, err := s.checkKeptAnywhere(ctx, t, v)
			if err != nil {
				return nil, err
			}
			all = append(all, found...)
			continue
		}
		have, _, err := s.store.on(node).GetStoragePoolVolume(ctx, v.Pool, v.Name)
		if v.Want.Existing != "" {
			found, err := s.checkExisting(ctx, v, have, err)
			if err != nil {
				return nil, err
			}
			all = append(all, found...)
			continue
		}
		switch {
		case errors.Is(err, incus.ErrNotFound):
			continue
		case err != nil:
			return nil, fmt.Errorf("could not read volume %s in pool %s: %w", v.Name, v.Pool, err)
		case app.CheckFormatTag(v.Name, have.Config) != nil:
			return nil, app.CheckFormatTag("volume "+v.Name, have.Config)
		case moves(v.Want.Name) && !leftovers:
			err = s.store.occupied(have, v)
		case !s.store.owns(have, v):
			err = s.store.foreign()
		case s.needsEmpty(t, v) && kept(have) && s.store.place(node, v.Pool) == s.store.place(cmp.Or(s.Node, node), v.Pool):
			err = s.store.ofEarlierCluster()
		}
		if err != nil {
			all = append(all, inventory.Problem{Err: fmt.Errorf("volume %s in pool %s: %w", v.Name, v.Pool, err)})
		}
	}
	return all, nil
}

// checkExisting returns a problem if a volume configured with `existing` is missing or in use outside the App. `have` and `failed` are the
// volume and the error from GetStoragePoolVolume.
func (s *Set) checkExisting(ctx context.Context, v Volume, have *incus.StorageVolume, failed error) ([]inventory.Problem, error) {
	problem := func(missing bool, format string, args ...any) []inventory.Problem {
		return []inventory.Problem{{Missing: missing, Err: fmt.Errorf(format, args...)}}
	}
	if errors.Is(failed, incus.ErrNotFound) {
		return problem(true, "existing volume %q does not exist in pool %q", v.Name, v.Pool), nil
	}
	if failed != nil {
		return nil, fmt.Errorf("could not read volume %s in pool %s: %w", v.Name, v.Pool, failed)
	}
	if owner := have.Config[app.KeyApp]; owner != "" {
		return problem(false, "%w: volume %q belongs to App %q. The argument `existing` accepts only volumes that this provider does not manage", inventory.ErrRefused, v.Name, owner), nil
	}
	if v.Want.Shared {
		return nil, nil
	}
	users, err := s.store.users(ctx, have)
	if err != nil {
		return nil, err
	}
	for _, user := range users {
		if user.Config[app.KeyApp] != s.store.App {
			return problem(false, "%w: existing volume %q is also used by instance %s, which could write to it at the same time: detach the volume from that instance", inventory.ErrRefused, v.Name, user.Name), nil
		}
	}
	return nil, nil
}
