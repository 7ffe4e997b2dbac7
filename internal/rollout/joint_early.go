package rollout

import (
	"context"
	"slices"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// After an instance's program has exited, Incus needs another 0.6 s to finish stopping the instance. To shorten the downtime of a stack, this file
// takes the snapshots for its restore point during that time.

// earlySnapshots takes the snapshots of a group as soon as the programs of all stopping Apps have exited. Its methods do nothing on a nil receiver.
type earlySnapshots struct {
	users restore.Users // the instances that use the volumes

	mu      sync.Mutex
	awaited []*run // the Apps that have neither exited nor held back their clients yet
	taken   restore.EarlySnapshots
}

// enableEarlySnapshots turns on early snapshots for a stack, unless its volumes are block devices or may still change before the restore point is
// taken.
func enableEarlySnapshots(g *group, _ context.Context) error {
	// To snapshot a block device, Incus freezes the file system mounted at its path, which a concurrent stop would unmount.
	onBlocks := slices.ContainsFunc(g.joint.Point.Volumes, func(v restore.Volume) bool { return fleet.Find(g.first().site.Pools, v.Pool).OnBlockDevices() })
	isStackWithVolumes := g.first().want.App.IsService() && len(g.joint.Point.Volumes) > 0
	if !isStackWithVolumes || onBlocks || slices.ContainsFunc(g.newInstances(), newInstance.changesVolumes) {
		return nil
	}

	g.joint.earlySnapshots = &earlySnapshots{
		users:   g.volumeUsers(),
		awaited: slices.Clone(g.runs),
	}
	return nil
}

// changesVolumes reports whether the new instance gets a volume that the old one doesn't have. An import or a move may fill such a volume during the
// downtime.
func (n newInstance) changesVolumes() bool {
	old := n.rep.Current
	return n.rep.volumes.Moves() || slices.ContainsFunc(n.rep.volumes.All(), func(v volume.Volume) bool {
		return old == nil || old.Mounts[v.Want.Name].Volume != v.Name
	})
}

// recordExit records that an App's programs have exited. If no other App is awaited, it takes the snapshots.
func (e *earlySnapshots) recordExit(ctx context.Context, r *run) {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()

	isLast := slices.Equal(e.awaited, []*run{r})
	e.awaited = slices.DeleteFunc(e.awaited, func(other *run) bool { return other == r })
	if isLast && ctx.Err() == nil {
		_ = uninterrupted(ctx, func(ctx context.Context) error {
			e.taken = r.pointStore().TakeEarly(ctx, r.group.joint.Point, e.users) // takeRestorePoint reuses these snapshots
			return nil
		})
	}
}

// result returns the snapshots that were taken early, if any.
func (e *earlySnapshots) result() restore.EarlySnapshots {
	if e == nil {
		return restore.EarlySnapshots{}
	}
	return e.taken
}
