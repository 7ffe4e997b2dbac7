package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file tells how full a pool is, and what the provider's copies take of it.

// FullPercent is the share of a pool from which a restore point or an image may no longer fit.
const FullPercent = 90

// PoolUsage is the space of a pool on one node.
type PoolUsage struct {
	inventory.Location
	incus.PoolSpace
}

// PoolsOf returns the pools of an instance's disks. node is empty on a standalone server.
func PoolsOf(devices map[string]map[string]string, node string) (all []inventory.Location) {
	for _, device := range devices {
		if at := (inventory.Location{Pool: device["pool"], Node: node}); at.Pool != "" && !slices.Contains(all, at) {
			all = append(all, at)
		}
	}
	return all
}

// ReadPoolUsage reads the space of a pool.
func ReadPoolUsage(ctx context.Context, server *incus.Client, at inventory.Location) (PoolUsage, error) {
	space, err := server.UseTarget(at.Node).GetStoragePoolSpace(ctx, at.Pool)
	return PoolUsage{at, space}, err
}

// Percent returns the share that is used.
func (g PoolUsage) Percent() int { return int(100 * g.Used / max(g.Total, 1)) }

// Name names the pool in a message.
func (g PoolUsage) Name() string {
	if g.Node == "" {
		return "pool " + g.Pool
	}
	return fmt.Sprintf("pool %s on node %s", g.Pool, g.Node)
}

// Describe says how full the pool is, and what the copies in it take. It reads all volumes, which is slow.
func (g PoolUsage) Describe(ctx context.Context, server *incus.Client) string {
	text := fmt.Sprintf("%s is %d%% full, with %s free", g.Name(), g.Percent(), humanize.IBytes(g.Free()))
	found, err := g.readCopies(ctx, server.UseTarget(g.Node))
	switch {
	case err != nil:
		return text
	case found.snapshots+found.unused == 0:
		return text + ". It has no restore points"
	}

	text += fmt.Sprintf(". The snapshots of restore points (%d) and the volumes that nothing uses (%d) ", found.snapshots, found.unused)
	if found.bytes == 0 {
		return text + "take a part of it, whose size Incus doesn't tell"
	}
	return text + "take at most about " + humanize.IBytes(found.bytes)
}

// copies sums up the data that no instance needs to run.
type copies struct {
	snapshots, unused int
	bytes             uint64 // Incus tells no size of a snapshot, so each counts as much as its volume
}

func (g PoolUsage) readCopies(ctx context.Context, server *incus.Client) (found copies, err error) {
	volumes, err := server.GetStoragePoolVolumes(ctx, g.Pool, func(string) bool { return true })
	if err != nil {
		return found, err
	}

	for _, v := range volumes {
		isOurs := v.Config[app.KeyApp]+v.Config[app.KeyStack] != "" && v.Config[app.KeyLog] == ""
		isHere := g.Node == "" || v.Location == "" || v.Location == g.Node
		if !isOurs || !isHere {
			continue
		}

		snapshots, err := server.GetStoragePoolVolumeSnapshots(ctx, g.Pool, v.Name)
		if err != nil {
			return found, err
		}
		count := len(slices.DeleteFunc(snapshots, func(s incus.StorageVolumeSnapshot) bool {
			p, _ := parseRecord(s.Description)
			return p == nil
		}))
		found.snapshots += count
		if len(v.UsedBy) == 0 {
			found.unused++
			count++
		}

		if state, err := server.GetStoragePoolVolumeState(ctx, g.Pool, v.Name); err == nil && state.Usage != nil {
			found.bytes += uint64(count) * uint64(max(state.Usage.Used, 0))
		}
	}
	return found, nil
}
