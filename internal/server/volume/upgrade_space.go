package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// upgradeRoom is the minimum free space for a major upgrade, which creates a second system catalog and write-ahead log.
const upgradeRoom = 128 << 20

// CheckUpgradeSpace returns an error if the primary's volume or its pool is too small for a major upgrade. It checks only the minimum. The
// trial upgrade later shows whether more space is needed, for example for indexes.
func (s *Store) CheckUpgradeSpace(ctx context.Context, writer renderer.Writer, at inventory.Location) error {
	need := writer.Bytes + upgradeRoom
	if size, err := humanize.ParseBytes(writer.Volume.Size); err == nil && size < need {
		return fmt.Errorf("volume %q needs at least %s, but its size is %s. Increase the volume's size", writer.Volume.Name, humanize.IBytes(need), writer.Volume.Size)
	}
	if slices.ContainsFunc(s.Pools, func(p fleet.Pool) bool { return p.Name == at.Pool && (p.Driver == "btrfs" || p.Driver == "zfs") }) {
		need = upgradeRoom // a copy shares its blocks with the original
	}
	free, err := s.at(at).GetStoragePoolFreeSpace(ctx, at.Pool)
	switch {
	case errors.Is(err, incus.ErrForbidden): // the client is restricted to a project
		return nil
	case err != nil:
		return fmt.Errorf("could not read the free space of %s: %w", at, err)
	case free < need:
		return fmt.Errorf("%s needs %s of free space, but has %s. Free some space or grow the pool", at, humanize.IBytes(need), humanize.IBytes(free))
	}
	return nil
}
