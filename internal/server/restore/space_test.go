package restore

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestSecondCopyNeedsSpace(t *testing.T) {
	client := incustest.New().Client(t)
	for gibibytes, isRefused := range map[uint64]bool{1: false, 100: true} {
		needs := map[inventory.Location]uint64{{Pool: incustest.DefaultPool}: gibibytes << 30}
		if err := inventory.Errors(SpaceProblems(t.Context(), client, needs)); (err != nil) != isRefused {
			t.Errorf("with %d GiB of data in a pool of 100 GiB: %v", gibibytes, err)
		}
	}
}
