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

// ZFS 2.3 lets a full volume exceed its size a little. It then refuses to restore a snapshot of that volume, and to give the size to a clone.

// keyRaised is the tag of a volume whose size a restore has changed. It has the size before and after, such as "32MiB 33MiB".
const keyRaised = app.TagPrefix + "raised"

// unlimited is the size of a volume without a limit. Unlike an empty size, it overrides the pool's default.
const unlimited = "0"

// configuredSize returns the size that the user has given to a volume.
func configuredSize(config map[string]string) string {
	if before, after, raised := strings.Cut(config[keyRaised], " "); raised && after == config["size"] {
		return before
	}
	return config["size"]
}

// outgrows reports whether a volume must get its configured size. That is also the case if an interrupted restore has left it without a limit.
func outgrows(want renderer.Volume, config map[string]string) (bool, error) {
	if _, err := want.Grows(configuredSize(config)); err != nil {
		return false, err
	}
	larger, _ := want.Grows(config["size"]) // a raised limit may exceed the configured size
	return larger, nil
}

// despiteSize calls restore. If the data exceeds the volume's size, it repeats that without the limit, and then sets one that fits.
func (s *Store) despiteSize(ctx context.Context, at Incus, pool, volume string, restore func() error) error {
	failed := restore()
	if failed != nil && !errors.Is(failed, incus.ErrOverSize) {
		return failed
	}
	have, _, err := at.GetStoragePoolVolume(ctx, pool, volume)
	if err != nil {
		return errors.Join(failed, err)
	}
	size := configuredSize(have.Config)
	resize := func(to string) error {
		tags := map[string]string{"size": to, keyRaised: ""}
		if to != size {
			tags[keyRaised] = size + " " + to
		}
		return s.setTags(ctx, at, pool, volume, tags)
	}
	limit, _ := humanize.ParseBytes(size)
	switch {
	case limit == 0, failed == nil && have.Config["size"] != unlimited: // else an interrupted call has removed the limit
		return failed
	case failed == nil:
	case have.Config[app.KeyApp] == "" && have.Config[app.KeyStack] == "":
		return fmt.Errorf("%w. ZFS can't restore the snapshot of a full volume, and the provider never resizes an existing one. "+
			"Run `incus storage volume set %s %s size=SIZE` with a larger size", failed, pool, volume)
	default:
		if err := resize(unlimited); err != nil {
			return errors.Join(failed, err)
		}
		if err := restore(); err != nil {
			return err
		}
	}
	// The usage that Incus 7.0 reports is of no use here: it includes snapshots, and leaves out what a clone shares.
	fitting := size
	err = resize(fitting)
	for more := uint64(1); errors.Is(err, incus.ErrOverSize) && more < 1<<30; more *= 2 {
		fitting = fmt.Sprintf("%dMiB", limit>>20+more)
		err = resize(fitting)
	}
	switch {
	case retry.Temporary(err):
		return err
	case err != nil:
		s.Warn(full, "volume %s was restored, but now has no limit: %s. Run `incus storage volume set %s %[1]s size=SIZE`.", volume, err, pool)
	case fitting != size:
		s.Warn(full, "volume %s has more data than its size of %s. ZFS can restore it only with a larger size, so it now has %s. "+
			"Increase size beyond that, or delete files.", volume, size, fitting)
	}
	return nil
}

const full = "Volume is full"
