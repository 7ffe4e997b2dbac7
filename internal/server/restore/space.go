package restore

import (
	"context"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// reserve is the space that must be left for the writes of the live instances, and of those that start on a copy.
const reserve = 512 << 20

// SpaceProblems refuses copies of these sizes if they would fill a pool.
func SpaceProblems(ctx context.Context, server Incus, needs map[inventory.Location]uint64) (all []inventory.Problem) {
	for at, need := range needs {
		if free, err := server.UseTarget(at.Node).GetStoragePoolFreeSpace(ctx, at.Pool); err == nil && free < need+reserve {
			all = append(all, inventory.Refusal("a second copy of its data needs %s in %s, which has %s free. Free some space or grow the pool",
				humanize.IBytes(need+reserve), at, humanize.IBytes(free)))
		}
	}
	return all
}
