package restore

import (
	"context"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// reservedBytes is the space that must stay free for the writes of the running instances, and of the instances that start on the copies.
const reservedBytes = 512 << 20

// SpaceProblems returns an error for each pool that lacks the space for planned copies of volumes. needs is the number of bytes to be copied to each
// location. Pools whose free space can't be read are skipped.
func SpaceProblems(ctx context.Context, server Incus, needs map[inventory.Location]uint64) (all []inventory.Problem) {
	for at, need := range needs {
		if free, err := server.UseTarget(at.Node).GetStoragePoolFreeSpace(ctx, at.Pool); err == nil && free < need+reservedBytes {
			all = append(all, inventory.Refusal("a second copy of its data needs %s in %s, which has %s free. Free some space or grow the pool",
				humanize.IBytes(need+reservedBytes), at, humanize.IBytes(free)))
		}
	}
	return all
}
