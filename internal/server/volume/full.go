package volume

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file restores volumes that are full. ZFS 2.3 lets a volume exceed its size limit slightly, and then refuses both to restore a snapshot of that
// volume and to set the same limit on a clone. The provider therefore lifts the limit for the restore, and afterwards sets one that fits.

// keyRaised is the tag on a volume whose size limit a restore has raised. Its value is the size before and after, such as "32MiB 33MiB".
const keyRaised = app.TagPrefix + "raised"

// unlimited is the size of a volume without a limit. Unlike an empty size, it overrides the pool's default.
const unlimited = "0"

// configuredSize returns the size that the user has set for a volume, ignoring any increase by a restore.
func configuredSize(config map[string]string) string {
	if before, after, raised := strings.Cut(config[keyRaised], " "); raised && after == config["size"] {
		return before
	}
	return config["size"]
}

// needsResize reports whether a volume has to be set to the size in want. That includes a volume that an interrupted restore has left without a
// limit. It returns an error if want would shrink the volume.
func needsResize(want renderer.Volume, config map[string]string) (bool, error) {
	if _, err := want.Grows(configuredSize(config)); err != nil {
		return false, err
	}
	larger, _ := want.Grows(config["size"]) // a raised limit may exceed the configured size
	return larger, nil
}

// restoreDespiteLimit calls restore. If that fails because the data exceeds the volume's size, it removes the limit and calls restore again. It then
// sets the previous limit, or a larger one if the data doesn't fit.
func (s *Store) restoreDespiteLimit(ctx context.Context, client Incus, pool, volume string, restore func() error) error {
	restoreErr := restore()
	if restoreErr != nil && !errors.Is(restoreErr, incus.ErrOverSize) {
		return restoreErr
	}

	have, _, err := client.GetStoragePoolVolume(ctx, pool, volume)
	if err != nil {
		return errors.Join(restoreErr, err)
	}
	size := configuredSize(have.Config)
	resize := func(to string) error {
		tags := map[string]string{"size": to, keyRaised: ""}
		if to != size {
			tags[keyRaised] = size + " " + to
		}
		return s.setTags(ctx, client, pool, volume, tags)
	}

	limit, _ := humanize.ParseBytes(size)
	restoredWithinLimit := restoreErr == nil && have.Config["size"] != unlimited
	isUnmanaged := have.Config[app.KeyApp] == "" && have.Config[app.KeyStack] == ""
	switch {
	case limit == 0, restoredWithinLimit: // there is no limit to lift or to set again
		return restoreErr
	case restoreErr == nil: // an interrupted call has removed the limit, which still has to be set again
	case isUnmanaged:
		return fmt.Errorf("%w. ZFS can't restore the snapshot of a full volume, and the provider never resizes an existing one. "+
			"Run `incus storage volume set %s %s size=SIZE` with a larger size", restoreErr, pool, volume)
	default:
		if err := resize(unlimited); err != nil {
			return errors.Join(restoreErr, err)
		}
		if err := restore(); err != nil {
			return err
		}
	}

	// Find a limit that fits by trial, doubling the increase each time. The usage that Incus 7.0 reports doesn't help, because it includes snapshots
	// and leaves out the blocks that a clone shares with its origin.
	fitting := size
	err = resize(fitting)
	const maxExtraMiB = 1 << 30
	limitMiB := limit >> 20
	for extraMiB := uint64(1); errors.Is(err, incus.ErrOverSize) && extraMiB < maxExtraMiB; extraMiB *= 2 {
		fitting = fmt.Sprintf("%dMiB", limitMiB+extraMiB)
		err = resize(fitting)
	}
	switch {
	case retry.Temporary(err):
		return err
	case err != nil:
		s.Warn(volumeFullTitle, "volume %s was restored, but now has no limit: %s. Run `incus storage volume set %s %[1]s size=SIZE`.", volume, err, pool)
	case fitting != size:
		s.Warn(volumeFullTitle, "volume %s has more data than its size of %s. ZFS can restore it only with a larger size, so it now has %s. "+
			"Increase size beyond that, or delete files.", volume, size, fitting)
	}
	return nil
}

const volumeFullTitle = "Volume is full"
