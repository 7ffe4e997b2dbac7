package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file copies the data of running Apps consistently, for example for a backup. It briefly freezes the instances, takes a temporary restore point
// (a Moment), and clones the volumes from that restore point.

// Live is the current instances and managed volumes of a group of Apps that share their restore points.
type Live struct {
	Instances []incus.Instance
	Volumes   []volume.Stored // includes volumes that no instance mounts
}

// ReadLive reads the instances and volumes of the given Apps. If no App is given, it reads those of all Apps of owner.
func (s *Store) ReadLive(ctx context.Context, owner string, apps ...string) (l Live, err error) {
	project, err := inventory.ReadProject(ctx, s.Reader.Incus, inventory.NoStates)
	if err != nil {
		return l, err
	}
	if len(apps) > 0 {
		owner = "" // selects no instances and no volumes
	}
	l.Instances = append(project.OfOwner(owner), project.OfApp(apps...)...)
	return s.addLiveVolumes(ctx, l, project, owner, apps)
}

// ReadStack reads the instances and volumes of a stack. apps names the stack's Apps, so that it also finds the volumes of Apps that have no instance.
func (s *Store) ReadStack(ctx context.Context, owner string, apps []string) (Live, error) {
	project, err := inventory.ReadProject(ctx, s.Reader.Incus, inventory.NoStates)
	if err != nil {
		return Live{}, err
	}
	return s.addLiveVolumes(ctx, Live{Instances: project.OfOwner(owner)}, project, owner, apps)
}

// addLiveVolumes returns l with its Volumes filled in. Besides the volumes of the stack named owner, it reads those of each App, because a service
// with several replicas has its own volumes.
func (s *Store) addLiveVolumes(ctx context.Context, l Live, project inventory.Project, owner string, apps []string) (_ Live, err error) {
	apps = slices.Clone(apps)
	for _, raw := range l.Instances {
		if name := raw.Config[app.KeyApp]; name != "" {
			apps = append(apps, name)
		}
	}
	l.Volumes, err = s.Volumes.DataVolumes(ctx, project.Pools(), owner, apps)
	return l, err
}

// HasVolume reports whether one of the managed volumes has this name.
func (l Live) HasVolume(name string) bool {
	return slices.ContainsFunc(l.Volumes, func(v volume.Stored) bool { return v.Name == name })
}

// Mounts reports whether any of the instances mounts v.
func (l Live) Mounts(v volume.Stored) bool {
	return slices.ContainsFunc(l.Instances, func(raw incus.Instance) bool {
		return slices.Contains(slices.Collect(maps.Values(inventory.MountsOf(raw.Devices))), inventory.Mount{Volume: v.Name, Pool: v.Pool})
	})
}

// Nodes returns the nodes that store any of the volumes in a local pool.
func (l Live) Nodes() (nodes []string) {
	for _, v := range l.Volumes {
		if v.Node != "" && !slices.Contains(nodes, v.Node) {
			nodes = append(nodes, v.Node)
		}
	}
	return nodes
}

// MayBeMidUpdate reports whether an interrupted apply may have left the data between two versions.
func (l Live) MayBeMidUpdate() bool {
	return slices.ContainsFunc(l.Instances, func(raw incus.Instance) bool {
		inactiveButHasRun := app.InCurrentFormat(raw.Config)[app.KeyPhase] != string(app.Active) && raw.LastUsedAt.Unix() > 0
		isStoppedForUpdate := inventory.IsSuspended(&raw)
		// KeyJournal holds the record for rolling back an unfinished update. ExchangeKey marks an instance whose volume is detached for a restore.
		mayNeedRestore := raw.Config[app.KeyJournal] != "" || raw.Config[inventory.ExchangeKey] != ""
		return inactiveButHasRun || isStoppedForUpdate || mayNeedRestore
	})
}

// DefaultPause is the default for how long the instances of a Moment may stay frozen.
const DefaultPause = time.Minute

// Moment describes a temporary restore point of running instances, which exists only until it is cloned. Its data is crash-consistent, as after a
// power cut.
type Moment struct {
	Live
	Purpose       string        // part of the snapshots' name, so that moments with different purposes can coexist
	Freeze        []string      // the instances to freeze
	FreezeTimeout time.Duration // how long the instances may stay frozen
	Record        PauseRecord   // records the freeze, which is also called the pause; required unless Freeze is empty
	// Confirm, if set, replaces the check that no instance has run during the snapshots. It is meant for a single volume whose instance keeps
	// running, and returns an error if the snapshot must be discarded.
	Confirm func(context.Context) error
}

// PauseRecord stores which instances are frozen, so that another process can unfreeze them if this process is killed.
type PauseRecord interface {
	Write(ctx context.Context, instances []string, limit time.Duration) error
	Remove(ctx context.Context) error
}

// point returns the restore point that has a snapshot of each of the moment's volumes.
func (m Moment) point() Point {
	p := Point{Name: momentPrefix + m.Purpose, snapshotsAreKnown: true}
	// A moment tells its volumes apart by name and location. Volume.sameAs compares the location only for unmanaged volumes, so all are marked
	// IsUnmanaged here, although they are managed.
	for _, have := range m.Volumes {
		v := Volume{Name: have.Name, Pool: have.Pool, Node: have.Node, IsUnmanaged: true}
		p.Volumes, p.snapshots = append(p.Volumes, v), append(p.snapshots, snapshot{Volume: v, storedOn: v.Name, snapshotName: p.Name})
	}
	return p
}

// DeleteMoment deletes the snapshots that an interrupted CloneMoment has left behind.
func (s *Store) DeleteMoment(ctx context.Context, m Moment) error { return s.Delete(ctx, m.point()) }

// CloneMoment takes the moment's snapshots, clones each into the volume that clone describes, and deletes the snapshots again. It returns how long
// the instances were frozen. The caller must hold the locks of the Apps.
func (s *Store) CloneMoment(ctx context.Context, m Moment, clone func(volume.Stored) incus.StorageVolume) (time.Duration, error) {
	p := m.point()
	if err := s.Delete(ctx, p); err != nil { // an interrupted call may have left snapshots behind
		return 0, err
	}

	pause, err := s.takeMoment(ctx, m)
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout) // the server can't cancel a copy, so wait for it even after a cancellation
	defer stop()
	if err == nil {
		// p.Volumes and m.Volumes have the same order.
		err = s.Clone(ctx, p, func(v Volume) incus.StorageVolume { return clone(m.Volumes[slices.IndexFunc(p.Volumes, v.sameAs)]) })
	}
	return pause, errors.Join(err, s.Delete(ctx, p))
}

// takeMoment freezes the instances, takes the snapshots, and returns how long the instances were frozen. After an error, it leaves m.Record in place,
// so that temporary.Sweeper unfreezes any instance that is still frozen.
func (s *Store) takeMoment(ctx context.Context, m Moment) (time.Duration, error) {
	freezes := len(m.Freeze) > 0
	if freezes {
		if err := m.Record.Write(ctx, m.Freeze, m.FreezeTimeout); err != nil {
			return 0, fmt.Errorf("could not record the pause: %w", err)
		}
	}

	pause, err := s.Instances.WhileFrozen(ctx, m.Freeze, m.FreezeTimeout, func(ctx context.Context) error {
		if err := s.takeSnapshots(ctx, m.point()); err != nil {
			return err
		}
		if m.Confirm != nil {
			return m.Confirm(ctx)
		}
		return s.checkNoneHasRun(ctx, m)
	})
	if err == nil && freezes {
		err = m.Record.Remove(ctx)
	}
	return pause, err
}

// checkNoneHasRun returns an error if an instance may have written between two snapshots, for example because Incus has restarted it after a crash.
func (s *Store) checkNoneHasRun(ctx context.Context, m Moment) error {
	project, err := inventory.ReadProject(ctx, s.Reader.Incus, inventory.NoStates)
	for _, now := range project.Instances {
		at := slices.IndexFunc(m.Instances, func(before incus.Instance) bool { return before.Name == now.Name })
		if at < 0 {
			continue
		}
		ranAndStopped := now.Status == incus.StatusStopped && !now.LastUsedAt.Equal(m.Instances[at].LastUsedAt)
		if now.Running() || ranAndStopped { // a frozen instance doesn't count as running
			return fmt.Errorf("%s has run during the snapshots, so they may be from different moments", now.Name)
		}
	}
	return err
}
