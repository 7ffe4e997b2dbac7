//go:build linux

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// taking is the backup of one owner.
type taking struct {
	*agent
	self     backup.Agent
	manifest backup.Manifest
	clones   map[string]volume.Partial // by the name of the original
	pause    time.Duration
}

// backUp clones the volumes of an owner under its locks, and uploads the clones without them. It returns the length of the pause.
// The caller must tidy up.
func (a *agent) backUp(ctx context.Context, owner string) (_ time.Duration, err error) {
	t := &taking{agent: a, clones: map[string]volume.Partial{}}
	for end := time.Now().Add(a.wait); ; {
		if err = t.lockAndClone(ctx, owner); !errors.Is(err, lease.ErrHeld) || time.Now().After(end) || sleep(ctx, retry.RetryPause) != nil {
			break
		}
	}
	if err != nil {
		return t.pause, err
	}
	folder := path.Join(backup.SourceFolder, owner)
	former, _ := os.ReadDir(folder) // it may not exist
	for _, entry := range former {
		if err := os.Remove(path.Join(folder, entry.Name())); err != nil {
			return t.pause, err
		}
	}
	if err := t.self.Mount(ctx, folder, t.clones); err != nil {
		return t.pause, err
	}
	return t.pause, a.upload(ctx, folder, t.manifest)
}

// lockAndClone takes all locks or none, because an apply that has one of them waits for the others.
func (t *taking) lockAndClone(ctx context.Context, owner string) (err error) {
	var project inventory.Project
	if t.self, project, err = t.agent.self(ctx); err != nil {
		return err
	}
	if t.self.Config[app.KeyFreezes] != "" {
		return errors.New("the last backup is not cleaned up")
	}
	s, wanted := subjectsOf(t.self, project)[owner]
	if !wanted {
		return errors.New("it was deleted or moved during the backup")
	}
	locks := slices.Sorted(slices.Values(s.apps))
	if len(locks) == 0 {
		locks = []string{lease.OfOwner(owner)}
	}
	ctx, lost := context.WithCancelCause(ctx)
	defer lost(nil)
	for _, name := range locks {
		held, err := t.leases.Take(ctx, t.Settings.Project, name, rand.Text())
		if err != nil {
			return err
		}
		held.Keep(ctx, lost)
		defer held.Release(ctx) //nolint:errcheck // it expires
	}
	return t.clone(ctx, s)
}

func (t *taking) clone(ctx context.Context, s subject) error {
	l, err := t.points.ReadLive(ctx, s.owner, s.apps...)
	if err != nil {
		return err
	}
	elsewhere := func(v volume.Stored) bool { return v.Node != "" && v.Node != t.self.Node() }
	l.Volumes = slices.DeleteFunc(l.Volumes, func(v volume.Stored) bool { return elsewhere(v) && !l.Mounts(v) })
	t.manifest = backup.Describe(s.owner, l, time.Now())
	switch {
	case l.Unsettled():
		return errors.New("an apply was interrupted, so the data may be between two versions. Run `terraform apply`")
	case len(t.manifest.Apps) < max(len(s.apps), 1):
		return errors.New("one of its Apps has no instance, or its node is offline")
	case slices.ContainsFunc(l.Volumes, elsewhere):
		return fmt.Errorf("its volumes are on the nodes %s, but a backup needs them on one. Use one node, or a shared pool", inventory.Joined(l.Nodes()))
	}
	m := restore.Moment{Live: l, Purpose: backup.Purpose, Limit: cmp.Or(s.maxPause, restore.DefaultPause)}
	for _, raw := range l.Instances {
		if raw.Running() {
			m.Freeze = append(m.Freeze, raw.Name)
		}
	}
	if err := t.self.Tag(ctx, map[string]string{app.KeyFreezes: strings.Join(m.Freeze, ",")}); err != nil {
		return err
	}
	t.pause, err = t.points.CloneMoment(ctx, m, func(v volume.Stored) incus.StorageVolume {
		clone := t.self.Clone(v)
		t.clones[v.Name] = clone
		return incus.StorageVolume{Name: clone.Name(), Description: "volume " + v.Name + " during a backup", Config: clone.Config}
	})
	if errors.Is(err, instance.ErrPauseTooLong) {
		return fmt.Errorf("%w. Increase backup.max_pause, or use a pool with instant snapshots", err)
	}
	for _, clone := range t.clones {
		if err == nil {
			err = t.points.Volumes.Copied(ctx, clone)
		}
	}
	if err != nil {
		return err
	}
	return t.self.Tag(ctx, map[string]string{app.KeyFreezes: ""})
}
