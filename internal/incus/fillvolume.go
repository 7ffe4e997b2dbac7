package incus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"github.com/pkg/sftp"
)

// FillStoragePoolVolume copies the contents of a stopped instance's directory into a new custom volume, preserving owners and
// permissions. If owner is true, the volume's root also gets the directory's owner and permissions. Existing files are not
// overwritten, and a missing directory is not an error. It returns ErrUnsupported with Incus 6.0.
//
// The volume may already be attached at the directory's path. The original files are still readable, because Incus shows only the
// root disk of a stopped instance.
func (c *Client) FillStoragePoolVolume(ctx context.Context, pool, volume, instance, directory string, owner bool) error {
	if err := c.require(ctx, "custom_volume_sftp", "access to the files of a volume"); err != nil {
		return err
	}
	from, closeFrom, err := c.connectFiles(ctx, call{path: apiPath("instances", instance, "sftp")})
	if err != nil {
		return err
	}
	defer closeFrom()
	info, err := from.Stat(directory)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !info.IsDir() {
		return nil
	}
	if err == nil {
		var to *sftp.Client
		var closeTo func()
		if to, closeTo, err = c.connectVolume(ctx, pool, volume); err != nil {
			return err
		}
		defer closeTo()
		if err = copyEntries(from, to, directory, "/"); err == nil && owner {
			err = copyOwner(to, "/", info)
		}
	}
	if err != nil {
		return fmt.Errorf("could not copy %s from instance %s to volume %s: %w", directory, instance, volume, errors.Join(context.Cause(ctx), err))
	}
	return nil
}

// StatStoragePoolVolume returns the owner and permissions of a custom volume's root directory. It returns ErrUnsupported with Incus 6.0.
func (c *Client) StatStoragePoolVolume(ctx context.Context, pool, volume string) (FileInfo, error) {
	if err := c.require(ctx, "custom_volume_sftp", "access to the files of a volume"); err != nil {
		return FileInfo{}, err
	}
	files, done, err := c.connectVolume(ctx, pool, volume)
	if err != nil {
		return FileInfo{}, err
	}
	defer done()
	info, err := files.Stat("/")
	if err != nil {
		return FileInfo{}, fmt.Errorf("could not read the owner of volume %s: %w", volume, err)
	}
	stat := info.Sys().(*sftp.FileStat)
	return FileInfo{Mode: int(info.Mode().Perm()), UID: int(stat.UID), GID: int(stat.GID), Type: "directory"}, nil
}

func copyEntries(from, to *sftp.Client, source, target string) error {
	entries, err := from.ReadDir(source)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := copyEntry(from, to, path.Join(source, entry.Name()), path.Join(target, entry.Name()), entry); err != nil {
			return fmt.Errorf("%s: %w", entry.Name(), err)
		}
	}
	return nil
}

func copyEntry(from, to *sftp.Client, source, target string, info os.FileInfo) error {
	if _, err := to.Lstat(target); err == nil && !info.IsDir() {
		return nil // the volume already has it
	}
	switch {
	case info.IsDir():
		if err := to.MkdirAll(target); err != nil {
			return err
		}
		if err := copyEntries(from, to, source, target); err != nil {
			return err
		}
		return copyOwner(to, target, info)
	case info.Mode()&fs.ModeSymlink != 0:
		link, err := from.ReadLink(source)
		if err != nil {
			return err
		}
		return to.Symlink(link, target)
	case !info.Mode().IsRegular():
		return nil // skip sockets and devices
	}
	in, err := from.Open(source)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	partial := target + ".homelab-ops" // a killed copy must not leave an incomplete file under its final name
	out, err := to.Create(partial)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if err = errors.Join(err, out.Close()); err != nil {
		return err
	}
	if err := copyOwner(to, partial, info); err != nil {
		return err
	}
	return to.Rename(partial, target)
}

func copyOwner(to *sftp.Client, target string, info os.FileInfo) error {
	if stat, ok := info.Sys().(*sftp.FileStat); ok {
		if err := to.Chown(target, int(stat.UID), int(stat.GID)); err != nil {
			return err
		}
	}
	return to.Chmod(target, info.Mode())
}
