package incus

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ForgetRecentFiles makes the next refresh of a copied volume read each file again that was modified after a time. It does that by changing the
// time of those files in the copy. It returns ErrUnsupported with Incus 6.0.
//
// Between different drivers, a refresh uses rsync, which skips a file with the same size and time. But Linux sets the time before the data
// arrives, and not at all for further writes to a mapped page. So a copy of a volume in use can have a file's final time with earlier data.
//
// The volume stays mounted until its file server exits, 15 s later.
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
