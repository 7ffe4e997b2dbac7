package volume

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A move copies each volume twice: whole while the old instance serves, and after its stop only what has changed.

// BaseSnapshot lets btrfs and ZFS send only changed blocks to a pool of the same driver. The source and the copy have it between both copies.
const BaseSnapshot = "homelab-ops-move"

// recentlyWritten is how long after its time a file may still change. Linux writes back a mapped page within 35 s. The rest is for slow
// disks, and for the clocks of two nodes.
const recentlyWritten = 5 * time.Minute

// CopyAhead makes a first copy of the volumes found by FindMoves. It can take a long time and can be cancelled.
func (s *Set) CopyAhead(ctx context.Context) error {
	if !s.store.CopiesAhead {
		return nil
	}
	opened := false
	for _, c := range s.copies {
		if c.complete {
			continue
		}
		if err := s.copyAhead(ctx, c); err != nil {
			return fmt.Errorf("could not copy volume %s from %s to %s: %w", c.Name, c.from, c.to, err)
		}
		opened = opened || c.under != ""
	}
	if !opened {
		return nil
	}
	return s.store.Clock.Sleep(ctx, retry.FileServerDelay) // ZFS and LVM can't rename a mounted volume
}

func (s *Set) copyAhead(ctx context.Context, c *dataCopy) error {
	source, err := s.readSource(ctx, c)
	if err != nil {
		return err
	}
	skip := func(cause error) error {
		if ctx.Err() != nil {
			return cause
		}
		if err := s.discard(ctx, c, cause); err != nil || !c.inPlace {
			return err
		}
		return s.startEmpty(ctx, c)
	}

	from, driver := s.store.at(c.from), fleet.Find(s.store.Pools, c.Pool).Driver
	c.based = driver == fleet.Find(s.store.Pools, c.from.Pool).Driver && (driver == "btrfs" || driver == "zfs")
	if c.based {
		if err = s.store.deleteBase(ctx, c.source()); err == nil { // of an interrupted apply
			err = takeSnapshot(ctx, from, c.from.Pool, c.Name, BaseSnapshot)
		}
		if err != nil {
			return err
		}
	}

	switch err := s.sendWhole(ctx, c, source); {
	case err != nil && !c.lost && changedMeanwhile.MatchString(err.Error()):
		return skip(err)
	case err != nil: // it would fail again in the downtime
		return err
	}
	if err := s.forgetRecent(ctx, c); err != nil {
		return skip(err)
	}
	c.ahead = true
	return nil
}

// changedMeanwhile matches the failure of rsync if the software deletes or truncates a file in a dir pool during the copy.
var changedMeanwhile = regexp.MustCompile(`(?i)vanished|rsync send failed.*exit status 2[34]`)

func (s *Set) forgetRecent(ctx context.Context, c *dataCopy) error {
	made, _, err := s.store.at(c.to).GetStoragePoolVolume(ctx, c.Pool, c.under)
	if err != nil {
		return err
	}
	return s.store.at(c.to).ForgetRecentFiles(ctx, c.Pool, c.under, made.CreatedAt.Add(-recentlyWritten))
}

// refresh updates the first copy from the stopped source. rsync passes each new snapshot through the copy, and so undoes forgetRecent.
func (s *Set) refresh(ctx context.Context, c *dataCopy, source *incus.StorageVolume) error {
	has, err := snapshotNames(ctx, s.store.at(c.to), c.Pool, c.under)
	if err != nil {
		return err
	}
	needs, err := snapshotNames(ctx, s.store.at(c.from), c.from.Pool, c.Name)
	if err != nil {
		return err
	}
	if err := s.send(ctx, c, source, true); err != nil || c.based || slices.Equal(has, needs) {
		return err
	}
	if err := s.forgetRecent(ctx, c); err != nil {
		return err
	}
	if err := s.store.Clock.Sleep(ctx, retry.FileServerDelay); err != nil {
		return err
	}
	return s.send(ctx, c, source, true)
}

// discard deletes a first copy that can't be completed.
func (s *Set) discard(ctx context.Context, c *dataCopy, cause error) error {
	s.store.Warn("Data moves", "all of volume %s had to be copied during the downtime, because its first copy was of no use: %s.", c.Name, cause)
	c.ahead = false
	if c.inPlace {
		return s.clearPlace(ctx, c)
	}
	return s.deleteCopy(ctx, c, c.under)
}

// deleteBase deletes BaseSnapshot. It looks first, because a cluster answers the deletion of a missing snapshot with status 500.
func (s *Store) deleteBase(ctx context.Context, v Stored) error {
	at := s.at(v.Location)
	if there, err := hasSnapshot(ctx, at, v.Pool, v.Name, BaseSnapshot); err != nil || !there {
		return err
	}
	return deleteSnapshot(ctx, at, v.Pool, v.Name, BaseSnapshot)
}

func (c *dataCopy) source() Stored { return Stored{incus.StorageVolume{Name: c.Name}, c.from} }
