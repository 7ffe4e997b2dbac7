package rollout

import (
	"context"
	"slices"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Incus needs 0.6 s to finish the stop of an instance whose program has ended. This file takes the snapshots of a stack in that time.

// earlySnapshots waits for the end of the programs.
type earlySnapshots struct {
	users restore.Users

	mu      sync.Mutex
	awaited []*run
	taken   restore.Early
}

// enableEarlySnapshots lets the snapshots begin when the main processes exit, unless the volumes change before the restore point.
func enableEarlySnapshots(lead *run, _ context.Context) error {
	g := lead.group
	// For the snapshot of a block device, Incus freezes whatever is mounted at its path, and a stop unmounts that.
	onBlocks := slices.ContainsFunc(g.Point.Volumes, func(v restore.Volume) bool { return fleet.Find(lead.site.Pools, v.Pool).OnBlockDevices() })
	if !lead.want.App.IsService() || len(g.Point.Volumes) == 0 || onBlocks || slices.ContainsFunc(g.newcomers(), newcomer.changesVolumes) {
		return nil
	}

	g.early = &earlySnapshots{users: g.users(), awaited: slices.DeleteFunc(slices.Clone(g.runs), func(r *run) bool { return r.want.KeepsRunning })}
	return nil
}

// changesVolumes reports whether the new instance gets a volume that the old one lacks. An import or a move may fill that in the downtime.
func (n newcomer) changesVolumes() bool {
	old := n.rep.Current
	return n.rep.volumes.Moves() || slices.ContainsFunc(n.rep.volumes.All(), func(v volume.Volume) bool {
		return old == nil || old.Mounts[v.Want.Name].Volume != v.Name
	})
}

// noteExit says that the programs of an App have ended. For the last App, it takes the snapshots. h may be nil.
func (h *earlySnapshots) noteExit(ctx context.Context, r *run) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()

	isLast := slices.Equal(h.awaited, []*run{r})
	h.awaited = slices.DeleteFunc(h.awaited, func(other *run) bool { return other == r })
	if isLast && ctx.Err() == nil {
		_ = uninterrupted(ctx, func(ctx context.Context) error {
			h.taken = r.points().TakeEarly(ctx, r.group.Point, h.users)
			return nil
		})
	}
}

func (h *earlySnapshots) result() restore.Early {
	if h == nil {
		return restore.Early{}
	}
	return h.taken
}
