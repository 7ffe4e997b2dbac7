package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file checks the sizes and names of a replica's volumes, and the free space that an update needs, before anything is changed.

// The size of a volume on a block device (LVM, Ceph RBD, …) if neither the volume nor its pool sets one.
const (
	defaultBlockSize  = "10GiB"
	defaultBlockBytes = 10 << 30
)

// needsToGrow reports whether a volume is smaller than its configured size. It returns renderer.ErrShrinks if the volume is larger.
func needsToGrow(want renderer.Volume, have *incus.StorageVolume) (bool, error) {
	// Only a volume on a block device has block.filesystem. Without a size it is not unlimited, so the configured size could shrink it.
	if hasDefaultSize := have.Config["size"] == "" && have.Config["block.filesystem"] != ""; hasDefaultSize {
		if _, err := want.Grows(defaultBlockSize); err != nil {
			return false, fmt.Errorf("%w. In this pool, a volume without size has %s", err, defaultBlockSize)
		}
	}
	return needsResize(want, have.Config)
}

// refQuotaKey makes the size of a ZFS volume count only its files. Otherwise a kept snapshot can fill the volume.
const refQuotaKey = "zfs.use_refquota"

// excludeSnapshotsFromSize adds refQuotaKey to the configuration of a volume, unless the volume or its pool has the key.
func excludeSnapshotsFromSize(config map[string]string, p fleet.Pool) {
	if p.Driver == "zfs" && config["size"] != "" && config[refQuotaKey] == "" && p.Config["volume."+refQuotaKey] == "" {
		config[refQuotaKey] = "true"
	}
}

// CheckSizes returns a problem for each volume that the replica keeps and that is larger than its configured size.
func (s *Set) CheckSizes(ctx context.Context) ([]inventory.Problem, error) {
	var all []inventory.Problem
	for _, v := range s.All() {
		mounted := s.Current.Mounts[v.Want.Name] // s.Current is the replica's active instance
		isKept := mounted.Volume == v.Name && mounted.Pool == v.Pool
		if v.Want.Size == "" || !isKept {
			continue
		}
		have, _, err := s.store.at(s.Current.LocationOf(v.Want.Name)).GetStoragePoolVolume(ctx, v.Pool, v.Name)
		if errors.Is(err, incus.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("could not read volume %s in pool %s: %w", v.Name, v.Pool, err)
		}
		if _, err := needsToGrow(v.Want, have); err != nil {
			all = append(all, inventory.Problem{Err: fmt.Errorf("volume %s in pool %s: %w", v.Name, v.Pool, err)})
		}
	}
	return all, nil
}

// CheckSpace returns the warnings and errors about the downtime and the disk space that are needed to copy the replica's data in a recreate update, which
// stops the old instance first. Data is copied if a volume moves, or if its pool has the driver dir, whose snapshots are full copies. moves reports
// whether a volume changes its pool or node.
func (s *Set) CheckSpace(ctx context.Context, moves func(volume string) bool) []inventory.Problem {
	var all []inventory.Problem
	add := func(title, format string, args ...any) { // an empty title makes the problem an error
		all = append(all, inventory.Problem{WarningTitle: title, Err: fmt.Errorf(format, args...)})
	}

	needed := map[inventory.Location]uint64{}
	for _, v := range s.Unshared() {
		pool := fleet.Find(s.store.Pools, v.Pool)
		from := s.Current.LocationOf(v.Want.Name)
		isMoving := moves(v.Want.Name)
		isMounted := s.Current.Mounts[v.Want.Name].Volume == v.Name
		isCopied := isMoving || pool.Driver == "dir"
		if !isMounted || !isCopied {
			continue
		}

		to := from
		if isMoving {
			to = s.place(v) // its location after the update
		} else {
			add("Downtime depends on the size of the data", "pool %q has the driver dir, which copies all files of volume %q to take a snapshot. "+
				"The App is down during the copy, in addition to the planned downtime. A rollback copies changed files back. "+
				"Each kept snapshot needs as much space as the data. On btrfs and ZFS, a snapshot is instant", v.Pool, v.Want.Name)
		}

		used := s.store.Usage(ctx, from, v.Name)
		if used < 0 { // unknown
			continue
		}
		// For a move, a lack of space is only a warning: drivers count snapshots and compression differently, so the copy's size is an estimate.
		const noSpaceTitle = "Not enough space"
		getsDefaultSize := isMoving && cmp.Or(v.Want.Size, pool.Config["volume.size"]) == "" && pool.OnBlockDevices()
		if getsDefaultSize && used > defaultBlockBytes {
			add(noSpaceTitle, "volume %q contains %s, but a volume without size has %s in pool %q. Set size",
				v.Want.Name, humanize.IBytes(uint64(used)), defaultBlockSize, v.Pool)
		}

		needed[to] += uint64(used)
		if free, err := s.store.at(to).GetStoragePoolFreeSpace(ctx, to.Pool); err == nil && free < needed[to] {
			title := noSpaceTitle
			if !isMoving {
				title = "" // an error, because a snapshot in a dir pool is a full copy on the same file system
			}
			add(title, "the copy of volume %q needs %s in %s, which has %s free. Free some space or grow the pool",
				v.Want.Name, humanize.IBytes(needed[to]), to, humanize.IBytes(free))
		}
	}
	return all
}

// CheckNames returns an error for each volume that would be created with a name that is too long for Incus 6.16 and later. rename returns the name
// that a volume gets in the rollout.
func (s *Set) CheckNames(ctx context.Context, rename func(Volume) string) (tooLong []error, err error) {
	for _, v := range s.All() {
		name := rename(v)
		if len(name) <= MaxName || v.Want.Existing != "" {
			continue
		}

		stored, err := s.store.List(ctx)
		if err != nil {
			return nil, err
		}
		exists := false
		for _, have := range stored {
			reachable := s.Node == "" || have.Node == "" || have.Node == s.Node
			exists = exists || (have.Name == name && have.Pool == v.Pool && reachable)
		}
		if !exists { // a volume that already exists keeps working
			tooLong = append(tooLong, fmt.Errorf("volume %q would be named %s, but Incus 6.16 and later allow only %d characters. "+
				"Shorten the name of the App or of the volume by %d", v.Want.Name, name, MaxName, len(name)-MaxName))
		}
	}
	return tooLong, nil
}
