package incus

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ForgetRecentFiles makes the next refresh of a copied volume transfer all files again that were modified after since. It does so by resetting their
// modification time in the copy. It returns ErrUnsupported with Incus 6.0.
//
// This is needed because a refresh between different storage drivers uses rsync, which skips files with the same size and modification time. Linux sets
// that time before the data is written, and doesn't update it for further writes to a mapped page. A copy of a volume that is in use can therefore contain
// a file with its final time but outdated data.
//
// The volume stays mounted until Incus's file server for it exits, 15 s later.
func (c *Client) ForgetRecentFiles(ctx context.Context, pool, volume string, since time.Time) error {
	if err := c.require(ctx, "custom_volume_sftp", "access to the files of a volume"); err != nil {
		return err
	}
	files, done, err := c.connectVolume(ctx, pool, volume)
	if err != nil {
		return err
	}
	defer done()

	for walk := files.Walk("/"); walk.Step(); {
		err := walk.Err()
		if err == nil && walk.Stat().Mode().IsRegular() && walk.Stat().ModTime().After(since) {
			err = files.Chtimes(walk.Path(), time.Unix(1, 0), time.Unix(1, 0))
		}
		if err != nil {
			return fmt.Errorf("%s in volume %s: %w", walk.Path(), volume, errors.Join(context.Cause(ctx), err))
		}
	}
	return nil
}
