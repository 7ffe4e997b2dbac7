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

// FoundFile describes a file in a volume or an instance.
type FoundFile struct {
	Content string
	Other   bool // it is neither a regular file nor a link, or larger than any file that the provider writes. Content is empty.
}

// findFile returns nil if the path doesn't exist. It follows no link at its end.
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

// FileTree is the files of an instance, or else those of a custom volume. A stopped instance has only the files of its root disk.
type FileTree struct {
	Instance     string
	Pool, Volume string
	Member       string // the cluster member that has the volume; empty if there is no choice
}

func (t FileTree) String() string {
	if t.Instance != "" {
		return "instance " + t.Instance
	}
	return "volume " + t.Volume
}

// inTree calls use with a connection to a tree.
func (c *Client) inTree(ctx context.Context, t FileTree, use func(*sftp.Client) error) error {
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

// FileServerExit is longer than the 15 s without requests after which a file server exits.
const FileServerExit = 20 * time.Second

// connectPresentVolume is connectVolume for a reader. A file server that has outlived the restore of a btrfs snapshot still has the deleted
// subvolume, in which no path exists (Incus 7.0.2). It waits for the next one.
func (c *Client) connectPresentVolume(ctx context.Context, pool, volume string) (*sftp.Client, func(), error) {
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

func hasDeletedRoot(ctx context.Context, client *sftp.Client) bool {
	ctx, stop := context.WithTimeout(ctx, 2*time.Second) // a large folder takes longer, and so it exists
	defer stop()
	_, err := client.ReadDirContext(ctx, "/")
	return errors.Is(err, fs.ErrNotExist)
}

// FindFiles returns what the paths have. It leaves out those that don't exist.
func (c *Client) FindFiles(ctx context.Context, t FileTree, paths []string) (map[string]*FoundFile, error) {
	all := map[string]*FoundFile{}
	return all, c.inTree(ctx, t, func(client *sftp.Client) error {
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

// FindAnyFile returns the path of a file in or below a folder for which counts returns true; empty if there is none.
func (c *Client) FindAnyFile(ctx context.Context, t FileTree, folder string, counts func(path string) bool) (found string, err error) {
	err = c.inTree(ctx, t, func(client *sftp.Client) error {
		for walk := client.Walk(folder); found == "" && walk.Step(); {
			switch err := walk.Err(); {
			case errors.Is(err, fs.ErrNotExist):
			case err != nil:
				return fmt.Errorf("could not read %s in %s: %w", walk.Path(), t, err)
			case !walk.Stat().IsDir() && path.Base(walk.Path()) != partialFile && counts(walk.Path()):
				found = walk.Path()
			}
		}
		return nil
	})
	return found, err
}

// SizeOfFiles returns the bytes of all files in and below a folder.
func (c *Client) SizeOfFiles(ctx context.Context, t FileTree, folder string) (size uint64, err error) {
	err = c.inTree(ctx, t, func(client *sftp.Client) error {
		for walk := client.Walk(folder); walk.Step(); {
			if walk.Err() == nil && walk.Stat().Mode().IsRegular() { // a program may delete files meanwhile
				size += uint64(walk.Stat().Size())
			}
		}
		return nil
	})
	return size, err
}

// laterLimit is the number of entries at which FindLaterFile gives up.
const laterLimit = 2000

// FindLaterFile returns a file in a folder that was changed after a time, or such a folder that it can't read. The path begins at that
// folder, and is empty if there is none. It looks at the upper levels first.
func (c *Client) FindLaterFile(ctx context.Context, t FileTree, folder string, after time.Time) (found string, err error) {
	type entry struct {
		name string
		info fs.FileInfo
	}
	err = c.inTree(ctx, t, func(client *sftp.Client) error {
		top, err := client.Lstat(folder)
		if err != nil {
			return err
		}

		all := []entry{{"/", top}}
		for n := 0; n < len(all); n++ {
			one, isOpaque := all[n], !all[n].info.IsDir()
			if !isOpaque && len(all) < laterLimit {
				inside, err := client.ReadDir(path.Join(folder, one.name))
				isOpaque = err != nil
				for _, info := range inside {
					all = append(all, entry{path.Join(one.name, info.Name()), info})
				}
			}
			if isOpaque && one.info.ModTime().After(after) {
				found = one.name
				return nil
			}
		}
		return nil
	})
	return found, err
}

// CopyFileToVolume copies a file of any size to a path in a custom volume, with its owner and mode. A missing file is not an error.
func (c *Client) CopyFileToVolume(ctx context.Context, from FileTree, name, pool, volume, target string) error {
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
	return c.inTree(ctx, from, func(client *sftp.Client) error {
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
		f.UID, f.GID = shift.inside(int(owner.UID), int(owner.GID))
		return c.WriteStoragePoolVolumeFiles(ctx, pool, volume, []VolumeFile{f})
	})
}

// ListFiles returns the names in a folder.
func (c *Client) ListFiles(ctx context.Context, t FileTree, folder string) (names []string, err error) {
	err = c.inTree(ctx, t, func(client *sftp.Client) error {
		entries, err := client.ReadDir(folder)
		for _, entry := range entries {
			names = append(names, entry.Name())
		}
		return err
	})
	return names, err
}

// FileTimes returns when the files that match some patterns of path.Match were last changed, to the second.
func (c *Client) FileTimes(ctx context.Context, t FileTree, patterns []string) (map[string]time.Time, error) {
	all := map[string]time.Time{}
	return all, c.inTree(ctx, t, func(client *sftp.Client) error {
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

		_, err := client.Stat("/") // Glob hides a lost connection
		return err
	})
}
