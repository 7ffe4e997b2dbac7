package rollout

import (
	"cmp"
	"context"

	"github.com/dustin/go-humanize"
)

// minFreeSpace is the free space of a pool, in bytes, below which the old version may be unable to write. It is generous because Btrfs reports the
// space reserved for metadata as free.
const minFreeSpace = 2 << 30

// warnOfFullPools warns after a rollback if the failed version may have filled a storage pool. The rollback keeps that version's data in a restore
// point, which continues to occupy the space until the user deletes it.
func (b *rollback) warnOfFullPools(ctx context.Context) {
	for _, u := range b.undos {
		point := cmp.Or(u.failedDataPoint, b.group.joint.failedDataPoint)
		if point == "" {
			continue
		}
		for _, v := range u.volumeSet.Stored() {
			free, err := b.Incus.UseTarget(v.Node).GetStoragePoolFreeSpace(ctx, v.Pool)
			if err == nil && free < minFreeSpace {
				b.warn("Pool is nearly full", "pool %s has %s free. If the failed version has filled it, delete its data with "+
					"`incus storage volume snapshot delete %s %s %s`.", v.Pool, humanize.IBytes(free), v.Pool, v.Name, point)
			}
		}
	}
}
