package incus

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"github.com/pkg/sftp"
)

// This file reads and searches the files of instances and custom volumes over SFTP. Incus starts an SFTP server (the "file server") on demand.

// FoundFile describes an existing file in a volume or an instance.
type FoundFile struct {
	Content string // for a symbolic link, LinkPrefix followed by the target
	Other   bool   // neither a regular file nor a link, or larger than any file that the provider writes; Content is empty
}

// findFile reads a file, or returns nil if the path doesn't exist. If the path itself is a symbolic link, it is not followed.
func findFile(client *sftp.Client, name string) (*FoundFile, error) {
	info, err := client.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case info.Mode()&fs.ModeSymlink != 0:
		target, err := client.ReadLink(name)
		return &FoundFile{Content: LinkPrefix + target}, err
	case !info.Mode().IsRegular() || info.Size() > maxFileSize:
		return &FoundFile{Other: true}, nil
	}
	content, err := readRemote(client, name)
	return &FoundFile{Content: string(content)}, err
}

// FileTree selects the files of an instance or, if Instance is empty, of a custom volume. For a stopped instance, only the root disk is visible.
type FileTree struct {
	Instance     string
	Pool, Volume string
	Member       string // the cluster member that holds the volume; empty if that is unambiguous
}

func (t FileTree) String() string {
	if t.Instance != "" {
		return "instance " + t.Instance
	}
	return "volume " + t.Volume
}

// withTree calls use with a connection to the files of t.
func (c *Client) withTree(ctx context.Context, t FileTree, use func(*sftp.Client) error) error {
	tree, err := c.OpenTree(ctx, t)
	if err != nil {
		return err
	}
	defer tree.Close()
	if err := use(tree.Client); err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	return nil
}

// FileServerExit is how long to wait for an idle file server to exit. It exits after 15 s without requests.
const FileServerExit = 20 * time.Second

// connectCurrentVolume is like connectVolume, but makes sure that the connection shows the volume's current data. A file server that was started before a
// btrfs snapshot was restored still serves the deleted subvolume, in which no path exists (Incus 7.0.2). In that case, connectCurrentVolume waits for that
// server to exit, and connects again.
func (c *Client) connectCurrentVolume(ctx context.Context, pool, volume string) (*sftp.Client, func(), error) {
	for try := 1; ; try++ {
		client, done, err := c.connectVolume(ctx, pool, volume)
		if err != nil || !hasDeletedRoot(ctx, client) {
			return client, done, err
		}
		done()
		if try == 3 {
			return nil, nil, fmt.Errorf("%w: the file server of volume %s still has the data from before its restore", ErrBusy, volume)
		}

		select {
		case <-time.After(FileServerExit):
		case <-ctx.Done():
			return nil, nil, context.Cause(ctx)
		}
	}
}

// hasDeletedRoot reports whether the file server is serving a deleted subvolume.
func hasDeletedRoot(ctx context.Context, client *sftp.Client) bool {
	ctx, stop := context.WithTimeout(ctx, 2*time.Second) // a timeout means that the folder is large, and so exists
	defer stop()
	_, err := client.ReadDirContext(ctx, "/")
	return errors.Is(err, fs.ErrNotExist)
}

// FindFiles reads the files at the given paths, and returns them keyed by path. Paths that don't exist are omitted.
func (c *Client) FindFiles(ctx context.Context, t FileTree, paths []string) (map[string]*FoundFile, error) {
	all := map[string]*FoundFile{}
	return all, c.withTree(ctx, t, func(client *sftp.Client) error {
		for _, name := range paths {
			found, err := findFile(client, name)
			if err != nil {
				return fmt.Errorf("could not read %s in %s: %w", name, t, err)
			}
			if found != nil {
				all[name] = found
			}
		}
		return nil
	})
}

// FindAnyFile returns the path of a file in or below a folder for which matches returns true, or "" if there is none.
func (c *Client) FindAnyFile(ctx context.Context, t FileTree, folder string, matches func(path string) bool) (found string, err error) {
	err = c.withTree(ctx, t, func(client *sftp.Client) error {
		for walk := client.Walk(folder); found == "" && walk.Step(); {
			switch err := walk.Err(); {
			case errors.Is(err, fs.ErrNotExist):
			case err != nil:
				return fmt.Errorf("could not read %s in %s: %w", walk.Path(), t, err)
			case !walk.Stat().IsDir() && path.Base(walk.Path()) != partialFile && matches(walk.Path()): // partialFile is an unfinished write
				found = walk.Path()
			}
		}
		return nil
	})
	return found, err
}

// SizeOfFiles returns the total size in bytes of the regular files in and below a folder.
func (c *Client) SizeOfFiles(ctx context.Context, t FileTree, folder string) (size uint64, err error) {
	err = c.withTree(ctx, t, func(client *sftp.Client) error {
		for walk := client.Walk(folder); walk.Step(); {
			if walk.Err() == nil && walk.Stat().Mode().IsRegular() { // a program may delete files meanwhile
				size += uint64(walk.Stat().Size())
			}
		}
		return nil
	})
	return size, err
}

// CopyFileToVolume copies the file name, of any size, to the path target in a custom volume, with its owner and mode. A missing file is not an error.
func (c *Client) CopyFileToVolume(ctx context.Context, from FileTree, name, pool, volume, target string) error {
	// The files in a volume may have the user and group IDs of the host. shift translates them back to the IDs that a container sees.
	var shift idMap
	if from.Instance == "" {
		have, _, err := c.UseTarget(from.Member).GetStoragePoolVolume(ctx, from.Pool, from.Volume)
		if err == nil {
			shift, err = parseIDMap(have.Config[LastIDMapKey])
		}
		if err != nil {
			return err
		}
	}

	return c.withTree(ctx, from, func(client *sftp.Client) error {
		info, err := client.Stat(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		in, err := client.Open(name)
		if err != nil {
			return err
		}
		defer func() { _ = in.Close() }()

		owner := info.Sys().(*sftp.FileStat)
		f := VolumeFile{Path: target, Mode: int(info.Mode().Perm()), stream: in}
		f.UID, f.GID = shift.toContainer(int(owner.UID), int(owner.GID))
		return c.WriteStoragePoolVolumeFiles(ctx, pool, volume, []VolumeFile{f})
	})
}

// ListFiles returns the names in a folder.
func (c *Client) ListFiles(ctx context.Context, t FileTree, folder string) (names []string, err error) {
	err = c.withTree(ctx, t, func(client *sftp.Client) error {
		entries, err := client.ReadDir(folder)
		for _, entry := range entries {
			names = append(names, entry.Name())
		}
		return err
	})
	return names, err
}

// FileTimes returns the modification times, in whole seconds, of the files that match any of the patterns (see path.Match).
func (c *Client) FileTimes(ctx context.Context, t FileTree, patterns []string) (map[string]time.Time, error) {
	all := map[string]time.Time{}
	return all, c.withTree(ctx, t, func(client *sftp.Client) error {
		for _, pattern := range patterns {
			names, err := client.Glob(pattern)
			if err != nil {
				return err
			}
			for _, name := range names {
				if info, err := client.Stat(name); err == nil { // a program may delete files meanwhile
					all[name] = info.ModTime()
				}
			}
		}

		_, err := client.Stat("/") // detects a lost connection, which Glob doesn't report
		return err
	})
}
