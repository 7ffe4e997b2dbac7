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

// This file shortens the downtime of a move to another pool or node. Each volume is copied twice: in full while the old instance still serves, and
// again after that instance has stopped. The second copy, the refresh, transfers only the changes.
//
// A dataCopy c tracks the move of one volume from c.from to c.to. Until the copy is complete, it exists under the temporary name c.under. The
// exception is the move of a whole stack to another node (c.inPlace): there, c.under is the volume's final name from the start.

// BaseSnapshot is the name of the snapshot that the source and the copy share between the first copy and the refresh. It lets btrfs and ZFS send only
// the changed blocks to a pool with the same driver.
const BaseSnapshot = "homelab-ops-move"

// writebackMargin is how long after its modification time the content of a file may still change. Linux writes back a memory-mapped page within 35 s.
// The rest allows for slow disks, and for clock differences between nodes.
const writebackMargin = 5 * time.Minute

// CopyAhead makes the first copy of each volume that FindMoves has found. It can take a long time and can be cancelled.
func (s *Set) CopyAhead(ctx context.Context) error {
	if !s.store.CanCopyAhead { // the server is too old for it
		return nil
	}
	mayBeMounted := false
	for _, c := range s.copies {
		if c.complete { // by an earlier apply
			continue
		}
		if err := s.copyAhead(ctx, c); err != nil {
			return fmt.Errorf("could not copy volume %s from %s to %s: %w", c.Name, c.from, c.to, err)
		}
		hasStartedCopy := c.under != ""
		mayBeMounted = mayBeMounted || hasStartedCopy
	}
	if !mayBeMounted {
		return nil
	}
	return s.store.Clock.Sleep(ctx, retry.FileServerDelay) // wait until Incus unmounts the copies: ZFS and LVM can't rename a mounted volume
}

// copyAhead makes the first copy of one volume. If that copy turns out to be unusable, it is discarded, and the whole volume is copied during the
// downtime instead.
func (s *Set) copyAhead(ctx context.Context, c *dataCopy) error {
	source, err := s.readSource(ctx, c)
	if err != nil {
		return err
	}

	// giveUpFirstCopy lets the move go on without a first copy, and so returns nil if the cleanup succeeds. A cancellation remains an error.
	giveUpFirstCopy := func(cause error) error {
		if ctx.Err() != nil {
			return cause
		}
		if err := s.discardFirstCopy(ctx, c, cause); err != nil || !c.inPlace {
			return err
		}
		return s.createPlaceholder(ctx, c) // a stack's new instances are created before the downtime, and need a volume to mount
	}

	driver := fleet.Find(s.store.Pools, c.Pool).Driver
	usesBaseSnapshot := driver == fleet.Find(s.store.Pools, c.from.Pool).Driver && (driver == "btrfs" || driver == "zfs")
	sourceClient := s.store.at(c.from)
	c.based = usesBaseSnapshot
	if usesBaseSnapshot {
		if err = s.store.deleteBaseSnapshot(ctx, c.source()); err == nil { // an interrupted apply may have left the snapshot behind
			err = takeSnapshot(ctx, sourceClient, c.from.Pool, c.Name, BaseSnapshot)
		}
		if err != nil {
			return err
		}
	}

	err = s.sendFullCopy(ctx, c, source)
	isResponseLost := c.lost // the server may still be copying
	switch {
	case err != nil && !isResponseLost && sourceChangedPattern.MatchString(err.Error()):
		return giveUpFirstCopy(err)
	case err != nil: // fail now, because the copy would fail again during the downtime
		return err
	}
	if err := s.invalidateRecentFiles(ctx, c); err != nil {
		return giveUpFirstCopy(err)
	}
	c.ahead = true // there is a first copy, so a refresh is enough during the downtime
	return nil
}

// sourceChangedPattern matches the error of rsync if the application deletes or truncates a file in a dir pool during the copy.
var sourceChangedPattern = regexp.MustCompile(`(?i)vanished|rsync send failed.*exit status 2[34]`)

// invalidateRecentFiles makes the next refresh transfer the files again that were modified during the first copy or shortly before it. rsync skips a
// file whose size and modification time match, but the content of such a recent file may have changed after it was copied; see writebackMargin.
func (s *Set) invalidateRecentFiles(ctx context.Context, c *dataCopy) error {
	client, tempName := s.store.at(c.to), c.under
	firstCopy, _, err := client.GetStoragePoolVolume(ctx, c.Pool, tempName)
	if err != nil {
		return err
	}
	return client.ForgetRecentFiles(ctx, c.Pool, tempName, firstCopy.CreatedAt.Add(-writebackMargin))
}

// refresh brings the first copy up to date after the old instance has stopped.
//
// If the source has gained snapshots, Incus transfers each of them by first writing its files into the copy with rsync. That overwrites the invalidated
// files and so undoes invalidateRecentFiles. In that case, refresh invalidates the files again and sends the changes a second time.
func (s *Set) refresh(ctx context.Context, c *dataCopy, source *incus.StorageVolume) error {
	copySnapshots, err := snapshotNames(ctx, s.store.at(c.to), c.Pool, c.under)
	if err != nil {
		return err
	}
	sourceSnapshots, err := snapshotNames(ctx, s.store.at(c.from), c.from.Pool, c.Name)
	if err != nil {
		return err
	}

	const onlyChanges = true
	usesBaseSnapshot := c.based // btrfs and ZFS then send blocks, without rsync
	if err := s.send(ctx, c, source, onlyChanges); err != nil || usesBaseSnapshot || slices.Equal(copySnapshots, sourceSnapshots) {
		return err
	}

	if err := s.invalidateRecentFiles(ctx, c); err != nil {
		return err
	}
	if err := s.store.Clock.Sleep(ctx, retry.FileServerDelay); err != nil {
		return err
	}
	return s.send(ctx, c, source, onlyChanges)
}

// discardFirstCopy deletes a first copy that can't be completed, and warns the user about the longer downtime.
func (s *Set) discardFirstCopy(ctx context.Context, c *dataCopy, cause error) error {
	s.store.Warn("Data moves", "all of volume %s had to be copied during the downtime, because its first copy was of no use: %s.", c.Name, cause)
	c.ahead = false // no first copy to refresh
	if isStackMove := c.inPlace; isStackMove {
		return s.deleteIncompleteCopy(ctx, c)
	}
	return s.deleteCopy(ctx, c, c.under)
}

// deleteBaseSnapshot deletes a volume's BaseSnapshot, if it exists. It checks first, because a cluster responds with status 500 to the deletion of a
// missing snapshot.
func (s *Store) deleteBaseSnapshot(ctx context.Context, v Stored) error {
	client := s.at(v.Location)
	if exists, err := hasSnapshot(ctx, client, v.Pool, v.Name, BaseSnapshot); err != nil || !exists {
		return err
	}
	return deleteSnapshot(ctx, client, v.Pool, v.Name, BaseSnapshot)
}

// source returns the name and the location of the volume that is being copied.
func (c *dataCopy) source() Stored { return Stored{incus.StorageVolume{Name: c.Name}, c.from} }
