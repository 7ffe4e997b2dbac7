package backups

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// taking is the backup of one owner.
type taking struct {
	*Process
	self     backup.Agent
	subject  subject // as it was under the locks
	manifest backup.Manifest
	clones   map[string]volume.Partial // by their folders in the backup
	pause    time.Duration
}

// backUp clones the volumes of an owner under its locks, and uploads the clones without them. It adds to the status what it has seen.
// The caller must tidy up.
func (p *Process) backUp(ctx context.Context, owner string, status *backup.Status) error {
	t := &taking{Process: p, clones: map[string]volume.Partial{}}
	err := t.awaitSourceAndClone(ctx, owner)
	status.Pause = t.pause
	if err != nil {
		return err
	}
	folder := path.Join(backup.SourceFolder, owner)
	for _, former := range p.Machine.List(folder) {
		if err := p.Machine.Remove(path.Join(folder, former)); err != nil {
			return err
		}
	}
	if err := t.self.Mount(ctx, folder, t.clones); err != nil {
		return err
	}
	return p.upload(ctx, t.subject, t.manifest, status)
}

// awaitSourceAndClone lets go of the locks between its tries, because an apply may have to repair the cluster.
func (t *taking) awaitSourceAndClone(ctx context.Context, owner string) error {
	var end time.Time
	for {
		err := t.awaitLocksAndClone(ctx, owner)
		if end.IsZero() {
			end = t.Clock.Now().Add(SourceWait)
		}

		mayPass := errors.Is(err, errNoSource) || (t.subject.source != nil && retry.Temporary(err) && len(t.clones) == 0) // such as a lost node
		if !mayPass || t.Clock.Now().After(end) || t.Clock.Sleep(ctx, sourcePause) != nil {
			return err
		}
	}
}

func (t *taking) awaitLocksAndClone(ctx context.Context, owner string) error {
	clock := retry.SystemClock{} // by which the locks expire
	for end := clock.Now().Add(t.wait); ; {
		err := t.lockAndClone(ctx, owner)
		if !errors.Is(err, lease.ErrHeld) || clock.Now().After(end) || clock.Sleep(ctx, retry.RetryDelay) != nil {
			return err
		}
	}
}

// lockAndClone takes all locks or none, because an apply that has one of them waits for the others.
func (t *taking) lockAndClone(ctx context.Context, owner string) (err error) {
	var project inventory.Project
	t.self, project, err = t.Process.self(ctx)
	if err != nil {
		return err
	}
	ofBackup := func(f temporary.Freeze) bool { return f.Purpose == temporary.ForBackup }
	if slices.ContainsFunc(slices.Collect(maps.Values(temporary.FreezesOn(t.self.Instance))), ofBackup) {
		return errors.New("the last backup is not cleaned up")
	}
	s, wanted := t.subjectsOf(t.self, project)[owner]
	if !wanted {
		return errors.New("it was deleted or moved during the backup")
	}
	t.subject = s
	t.subject.services = project.OfOwner(owner)
	locks := slices.Insert(slices.Sorted(slices.Values(s.apps)), 0, lease.OfOwner(owner))
	ctx, lost := context.WithCancelCause(ctx)
	defer lost(nil)
	for _, name := range locks {
		held, err := t.leases.Take(ctx, t.Settings.Project, name, rand.Text())
		if err != nil {
			return err
		}
		held.Keep(ctx, lost)
		release := held.Release
		if name == locks[0] {
			release = held.Forget // no term of this lock is stored
		}
		defer release(ctx) //nolint:errcheck // it expires
	}
	if err := (temporary.Sweeper{Points: t.points}).Sweep(ctx, owner); err != nil {
		t.Log.Printf("%s: could not clean up after a killed apply: %s", owner, err)
	}
	if s.source != nil {
		return t.cloneSource(ctx)
	}
	return t.clone(ctx, s)
}

var errUnsettled = errors.New("an apply was interrupted, so the data may be between two versions. Run `terraform apply`, without running = false")

func (t *taking) clone(ctx context.Context, s subject) error {
	l, err := t.points.ReadLive(ctx, s.owner, s.apps...)
	if err != nil {
		return err
	}
	elsewhere := func(v volume.Stored) bool { return v.Node != "" && v.Node != t.self.Node() }
	l.Volumes = slices.DeleteFunc(l.Volumes, func(v volume.Stored) bool { return elsewhere(v) && !l.Mounts(v) })
	l.Volumes = slices.DeleteFunc(l.Volumes, func(v volume.Stored) bool { return s.owns(v.Identity()) && s.Excludes(v.Config[app.KeyVolume]) })
	t.manifest = backup.Describe(s.owner, l, t.Clock.Now())
	switch {
	case l.Unsettled():
		return errUnsettled
	case len(t.manifest.Apps) < max(len(s.apps), 1):
		return errors.New("one of its Apps has no instance, or its node is offline")
	case slices.ContainsFunc(l.Volumes, elsewhere):
		return fmt.Errorf("its volumes are on the nodes %s, but a backup needs them on one. Use one node, or a shared pool", inventory.Joined(l.Nodes()))
	}
	m := restore.Moment{Live: l, Purpose: t.self.Purpose(), Limit: cmp.Or(s.maxPause, restore.DefaultPause)}
	for _, raw := range l.Instances {
		if raw.Running() {
			m.Freeze = append(m.Freeze, raw.Name)
		}
	}
	m.Record = temporary.FreezeRecord{Instances: t.points.Instances, Agent: t.self.Instance, Owner: s.owner, Purpose: temporary.ForBackup}
	t.pause, err = t.cloneMoment(ctx, m)
	return err
}

// cloneMoment clones the volumes of a moment, which has them in the order of the manifest. It returns the length of the pause.
func (t *taking) cloneMoment(ctx context.Context, m restore.Moment) (time.Duration, error) {
	pause, err := t.points.CloneMoment(ctx, m, func(v volume.Stored) incus.StorageVolume {
		at := slices.IndexFunc(m.Volumes, func(other volume.Stored) bool { return other.Name == v.Name })
		clone := t.self.Clone(v)
		t.clones[t.manifest.Volumes[at].Folder] = clone
		return incus.StorageVolume{Name: clone.Name(), Description: "volume " + v.Name + " during a backup", Config: clone.Config}
	})
	if errors.Is(err, instance.ErrPauseTooLong) {
		return pause, fmt.Errorf("%w. Increase backup.max_pause, or use a pool with instant snapshots", err)
	}
	for _, clone := range t.clones {
		if err == nil {
			err = t.points.Volumes.Copied(ctx, clone)
		}
	}
	return pause, err
}
