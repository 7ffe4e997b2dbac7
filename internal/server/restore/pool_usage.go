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

// This file reports how full a storage pool is, and how much of it is taken up by restore points and by the provider's unused volumes.

// FullPercent is the usage of a pool, in percent, from which a restore point or an image may no longer fit.
const FullPercent = 90

// PoolUsage is the total and the used space of a pool on one node.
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

// ReadPoolUsage reads the total and the used space of a pool.
func ReadPoolUsage(ctx context.Context, server *incus.Client, at inventory.Location) (PoolUsage, error) {
	space, err := server.UseTarget(at.Node).GetStoragePoolSpace(ctx, at.Pool)
	return PoolUsage{at, space}, err
}

// Percent returns the used space as a percentage of the total.
func (g PoolUsage) Percent() int { return int(100 * g.Used / max(g.Total, 1)) }

// Name returns the pool and its node as a phrase for a message.
func (g PoolUsage) Name() string {
	if g.Node == "" {
		return "pool " + g.Pool
	}
	return fmt.Sprintf("pool %s on node %s", g.Pool, g.Node)
}

// Describe returns a message that says how full the pool is, and how much of it restore points and unused volumes take up. It reads all volumes of
// the pool, which is slow.
func (g PoolUsage) Describe(ctx context.Context, server *incus.Client) string {
	text := fmt.Sprintf("%s is %d%% full, with %s free", g.Name(), g.Percent(), humanize.IBytes(g.Free()))
	found, err := g.readReclaimable(ctx, server.UseTarget(g.Node))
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

// reclaimable sums up the data in a pool that no instance needs in order to run.
type reclaimable struct {
	snapshots, unused int    // the numbers of restore point snapshots and of unattached volumes
	bytes             uint64 // an estimate: Incus doesn't report the size of a snapshot, so each counts as much as its volume
}

// readReclaimable counts the snapshots of restore points and the unattached volumes among the provider's data volumes in the pool.
func (g PoolUsage) readReclaimable(ctx context.Context, server *incus.Client) (found reclaimable, err error) {
	volumes, err := server.GetStoragePoolVolumes(ctx, g.Pool, func(string) bool { return true })
	if err != nil {
		return found, err
	}

	for _, v := range volumes {
		hasOwner := v.Config[app.KeyApp] != "" || v.Config[app.KeyStack] != ""
		isOurs := hasOwner && v.Config[app.KeyLog] == ""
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
