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

// Live is the instances and the managed volumes of Apps that have their restore points together.
type Live struct {
	Instances []incus.Instance
	Volumes   []volume.Stored // also those that no instance mounts
}

// ReadLive reads some Apps, or without any, all Apps of an owner.
func (s *Store) ReadLive(ctx context.Context, owner string, apps ...string) (l Live, err error) {
	project, err := inventory.ReadProject(ctx, s.Reader.Incus, inventory.NoStates)
	if err != nil {
		return l, err
	}
	if len(apps) > 0 {
		owner = ""
	}
	l.Instances = append(project.OfOwner(owner), project.OfApp(apps...)...)
	return s.withVolumes(ctx, l, project, owner, apps)
}

// ReadStack is ReadLive for an owner. It also finds the volumes of those of its Apps that have no instance.
func (s *Store) ReadStack(ctx context.Context, owner string, apps []string) (Live, error) {
	project, err := inventory.ReadProject(ctx, s.Reader.Incus, inventory.NoStates)
	if err != nil {
		return Live{}, err
	}
	return s.withVolumes(ctx, Live{Instances: project.OfOwner(owner)}, project, owner, apps)
}

// withVolumes sets l.Volumes. A service with several replicas has volumes of its own, like any App.
func (s *Store) withVolumes(ctx context.Context, l Live, project inventory.Project, owner string, apps []string) (_ Live, err error) {
	apps = slices.Clone(apps)
	for _, raw := range l.Instances {
		if name := raw.Config[app.KeyApp]; name != "" {
			apps = append(apps, name)
		}
	}
	l.Volumes, err = s.Volumes.WithData(ctx, project.Pools(), owner, apps)
	return l, err
}

// Mounts reports whether any instance has a volume.
func (l Live) Mounts(v volume.Stored) bool {
	return slices.ContainsFunc(l.Instances, func(raw incus.Instance) bool {
		return slices.Contains(slices.Collect(maps.Values(inventory.MountsOf(raw.Devices))), inventory.Mount{Volume: v.Name, Pool: v.Pool})
	})
}

// Nodes returns the nodes that have a local volume.
func (l Live) Nodes() (nodes []string) {
	for _, v := range l.Volumes {
		if v.Node != "" && !slices.Contains(nodes, v.Node) {
			nodes = append(nodes, v.Node)
		}
	}
	return nodes
}

// Unsettled reports whether an interrupted apply may have left the data between two versions.
func (l Live) Unsettled() bool {
	return slices.ContainsFunc(l.Instances, func(raw incus.Instance) bool {
		return (app.Current(raw.Config)[app.KeyPhase] != string(app.Active) && raw.LastUsedAt.Unix() > 0) || inventory.IsSuspended(&raw) ||
			raw.Config[app.KeyJournal]+raw.Config[inventory.ExchangeKey] != ""
	})
}

// DefaultPause is the usual Moment.Limit.
const DefaultPause = time.Minute

// Moment is a restore point of instances that keep running. Its data is as after a power cut. It lasts only until it is cloned.
type Moment struct {
	Live
	Purpose string        // moments with different purposes can exist side by side
	Freeze  []string      // the instances to freeze
	Limit   time.Duration // of the pause
	Record  PauseRecord   // needed if anything is frozen
	// Confirm is for a single volume whose instance keeps running. It returns an error if the snapshot must be discarded.
	Confirm func(context.Context) error
}

// PauseRecord lets another process end a pause if this one is killed.
type PauseRecord interface {
	Write(ctx context.Context, instances []string, limit time.Duration) error
	Remove(ctx context.Context) error
}

func (m Moment) point() Point {
	p := Point{Name: momentPrefix + m.Purpose, located: true}
	for _, have := range m.Volumes {
		v := Volume{Name: have.Name, Pool: have.Pool, Node: have.Node, Existing: true} // its place is part of its identity
		p.Volumes, p.snapshots = append(p.Volumes, v), append(p.snapshots, snapshot{Volume: v, holder: v.Name, name: p.Name})
	}
	return p
}

// DeleteMoment deletes what an interrupted CloneMoment has left of its restore point.
func (s *Store) DeleteMoment(ctx context.Context, m Moment) error { return s.Delete(ctx, m.point()) }

// CloneMoment takes a restore point, clones it and deletes it. It returns the length of the pause. The caller must have the locks.
func (s *Store) CloneMoment(ctx context.Context, m Moment, clone func(volume.Stored) incus.StorageVolume) (time.Duration, error) {
	p := m.point()
	if err := s.Delete(ctx, p); err != nil {
		return 0, err
	}
	pause, err := s.takeMoment(ctx, m)
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout) // the server would finish a copy anyway
	defer stop()
	if err == nil {
		err = s.Clone(ctx, p, func(v Volume) incus.StorageVolume { return clone(m.Volumes[slices.IndexFunc(p.Volumes, v.is)]) })
	}
	return pause, errors.Join(err, s.Delete(ctx, p))
}

// takeMoment takes the snapshots. After an error, the record of the pause stays for the sweeper.
func (s *Store) takeMoment(ctx context.Context, m Moment) (time.Duration, error) {
	freezes := len(m.Freeze) > 0
	if freezes {
		if err := m.Record.Write(ctx, m.Freeze, m.Limit); err != nil {
			return 0, fmt.Errorf("could not record the pause: %w", err)
		}
	}
	pause, err := s.Instances.WhileFrozen(ctx, m.Freeze, m.Limit, func(ctx context.Context) error {
		if err := s.snapshot(ctx, m.point()); err != nil {
			return err
		}
		if m.Confirm != nil {
			return m.Confirm(ctx)
		}
		return s.checkStill(ctx, m)
	})
	if err == nil && freezes {
		err = m.Record.Remove(ctx)
	}
	return pause, err
}

// checkStill returns an error if an instance may have written between two snapshots, such as one that Incus has restarted after a crash.
func (s *Store) checkStill(ctx context.Context, m Moment) error {
	project, err := inventory.ReadProject(ctx, s.Reader.Incus, inventory.NoStates)
	for _, now := range project.Instances {
		at := slices.IndexFunc(m.Instances, func(before incus.Instance) bool { return before.Name == now.Name })
		if at >= 0 && (now.Running() || (now.Status == incus.StatusStopped && !now.LastUsedAt.Equal(m.Instances[at].LastUsedAt))) {
			return fmt.Errorf("%s has run during the snapshots, so they may be from different moments", now.Name)
		}
	}
	return err
}
