package volume

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

type freeSpace struct {
	Incus
	bytes uint64
	err   error
}

func (f freeSpace) GetStoragePoolFreeSpace(context.Context, string) (uint64, error) {
	return f.bytes, f.err
}

func TestMajorUpgradeNeedsSpace(t *testing.T) {
	for _, tc := range []struct {
		driver, size string
		free         freeSpace
		want         string
	}{
		{"btrfs", "2GiB", freeSpace{bytes: 200 << 20}, "<nil>"},
		{"zfs", "", freeSpace{bytes: 200 << 20}, "<nil>"},
		{"zfs", "", freeSpace{bytes: 100 << 20}, "needs 128 MiB of free space, but has 100 MiB"},
		{"dir", "", freeSpace{bytes: 200 << 20}, "needs 1.1 GiB of free space, but has 200 MiB"},
		{"dir", "", freeSpace{bytes: 2 << 30}, "<nil>"},
		{"dir", "", freeSpace{err: incus.ErrForbidden}, "<nil>"},
		{"btrfs", "1100MiB", freeSpace{bytes: 2 << 30}, "needs at least 1.1 GiB, but its size is 1100MiB"},
	} {
		s := Store{Env: Env{Incus: tc.free}, Pools: []fleet.Pool{{Name: "other", Driver: "btrfs"}, {Name: "fast", Driver: tc.driver}}}
		writer := renderer.Writer{Volume: renderer.Volume{Name: "data", Size: tc.size}, Bytes: 1 << 30}
		if err := s.CheckUpgradeSpace(t.Context(), writer, inventory.Location{Pool: "fast"}); !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("%+v: got %v", tc, err)
		}
	}
}
