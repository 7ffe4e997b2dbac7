package incus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/pkg/sftp"
	"golang.org/x/sync/semaphore"
)

// VolumeFile is a file in a custom volume.
type VolumeFile struct {
	Path     string // absolute, from the root of the volume
	Content  string
	Mode     int
	UID, GID int  // as instances see them
	Remove   bool // the file is deleted, if it exists
	Folder   bool // a folder is created, if the path doesn't exist
	Chmod    bool // what the path has gets Mode, and keeps its content. If it belongs to root, it also gets the owner.
	// IfFound decides what happens if the path exists. Without it, the file is replaced.
	IfFound func(FoundFile) ConflictPolicy

	stream io.Reader // in place of Content
}

// LinkPrefix begins the content that stands for a symbolic link, in a VolumeFile and a FoundFile. The target follows.
const LinkPrefix = "\x00link to "

// ConflictPolicy reports whether a file that is in the way of a VolumeFile stays.
type ConflictPolicy int

// The fates.
const (
	Replace  ConflictPolicy = iota
	Keep                    // the VolumeFile has no effect
	SetAside                // it gets AsideSuffix, and a number if that name is taken
)

// AsideSuffix ends the name of a file that was set aside.
const AsideSuffix = ".homelab-ops-old"

// partialFile is the name of a file until it is complete.
const partialFile = ".homelab-ops.partial"

// WriteStoragePoolVolumeFiles creates or replaces files in a custom volume, each atomically. A new folder gets the owner and mode of its parent.
//
// It returns ErrUnsupported with Incus 6.0. It returns ErrBusy if the volume's file server has outlived the restore of a btrfs snapshot, and
// so still has the deleted subvolume (Incus 7.0.2). That server exits after 15 s without requests.
func (c *Client) WriteStoragePoolVolumeFiles(ctx context.Context, pool, volume string, files []VolumeFile) error {
	if err := c.require(ctx, "custom_volume_sftp", "access to the files of a volume"); err != nil {
		return err
	}
	stored, _ := c.link.writers.LoadOrStore([3]string{c.project, pool, volume}, semaphore.NewWeighted(1))
	writer := stored.(*semaphore.Weighted) // each write uses partialFile
	if err := writer.Acquire(ctx, 1); err != nil {
		return err
	}
	defer writer.Release(1)
	have, _, err := c.GetStoragePoolVolume(ctx, pool, volume)
	if err != nil {
		return err
	}
	client, done, err := c.connectVolume(ctx, pool, volume)
	if err != nil {
		return err
	}
	defer done()
	shift, err := shiftOf(client, have.Config[LastIDMapKey])
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: %w", ErrBusy, err)
	}
	if err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	for _, f := range files {
		if err := writeVolumeFile(client, f, shift); err != nil {
			return fmt.Errorf("%s: %w", f.Path, errors.Join(context.Cause(ctx), err))
		}
	}
	return nil
}

// connectVolume opens the files of a custom volume. Incus 7.0.2 may hand the connection to a file server that is just exiting, which closes it
// without an answer. The next request starts a new file server.
func (c *Client) connectVolume(ctx context.Context, pool, volume string) (client *sftp.Client, closeClient func(), err error) {
	for try := 1; ; try++ {
		client, closeClient, err = c.connectVolumeOnce(ctx, pool, volume)
		if c.needsHelper(err) {
			return c.connectThroughHelper(ctx, pool, volume)
		}
		if !errors.Is(err, io.ErrUnexpectedEOF) || try == 3 {
			return client, closeClient, err
		}
	}
}

// connectVolumeOnce asks without a target if Incus 7.0.2 refuses another member as the target. Incus then finds the volume if only one member
// has that name.
func (c *Client) connectVolumeOnce(ctx context.Context, pool, volume string) (client *sftp.Client, closeClient func(), err error) {
	k := call{path: volumesPath(pool, volume, "sftp"), target: true}
	if client, closeClient, err = c.connectFiles(ctx, k); c.target == "" || !errors.Is(err, ErrInvalid) {
		return client, closeClient, err
	}
	k.target = false
	return c.connectFiles(ctx, k)
}

// shiftOf returns the map that the client must apply to owners. idmap is the map with which Incus has shifted the volume. The file server of
// Incus 7.0.2 uses the IDs of the host, and that of later releases the IDs of the container. Only the former accepts the host's highest ID.
func shiftOf(client *sftp.Client, idmap string) (idMap, error) {
	shift, err := parseIDMap(idmap)
	if err != nil {
		return nil, err
	}
	highest := 0
	for _, r := range shift {
		if r.Isuid {
			highest = max(highest, r.Hostid+r.Maprange-1)
		}
	}
	probe, err := createPartial(client, "/")
	if err != nil {
		return nil, err
	}
	if probe.Chown(highest, 0) != nil {
		shift = nil
	}
	return shift, errors.Join(probe.Close(), client.Remove(probe.Name()))
}

// createPartial creates an empty file in a folder. It never follows a link that the software has put in its place.
func createPartial(client *sftp.Client, folder string) (*sftp.File, error) {
	name := path.Join(folder, partialFile)
	_ = client.Remove(name) // left by a killed apply; if it stays, OpenFile fails
	return client.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
}

// makeRoom reports whether a file may be written or removed.
func makeRoom(client *sftp.Client, f VolumeFile) (bool, error) {
	if f.IfFound == nil {
		return true, nil
	}
	found, err := findFile(client, f.Path)
	if err != nil || found == nil {
		return err == nil, err
	}
	if fate := f.IfFound(*found); fate != SetAside {
		return fate == Replace, nil
	}
	for n, name := 2, f.Path+AsideSuffix; ; n, name = n+1, fmt.Sprintf("%s%s.%d", f.Path, AsideSuffix, n) {
		if _, err := client.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			return true, client.PosixRename(f.Path, name)
		} else if err != nil {
			return false, err
		}
	}
}

func writeVolumeFile(client *sftp.Client, f VolumeFile, shift idMap) error {
	if free, err := makeRoom(client, f); err != nil || !free {
		return err
	}
	if f.Remove {
		if err := client.Remove(f.Path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	uid, gid, err := shift.onHost(f.UID, f.GID)
	if err != nil {
		return err
	}
	switch _, err := makeFolder(client, path.Dir(f.Path)); {
	case errors.Is(err, errNoFolder) && (f.Folder || f.Chmod):
		return nil
	case err != nil:
		return err
	case f.Folder || f.Chmod:
		return describeEntry(client, f, shift)
	}
	if there, err := client.Lstat(f.Path); err == nil && there.IsDir() {
		return errors.New("the volume has a folder with this name")
	}
	if target, is := strings.CutPrefix(f.Content, LinkPrefix); is {
		return writeLink(client, f.Path, target)
	}
	out, err := createPartial(client, path.Dir(f.Path))
	if err != nil {
		return err
	}
	if err = out.Chmod(0o600); err == nil {
		_, err = io.Copy(out, cmp.Or(f.stream, io.Reader(strings.NewReader(f.Content))))
	}
	if err == nil {
		err = errors.Join(out.Chown(uid, gid), out.Chmod(fs.FileMode(f.Mode))) // in this order, because chown clears the setuid bit
	}
	if err = errors.Join(err, out.Close()); err == nil {
		err = client.PosixRename(out.Name(), f.Path)
	}
	if err != nil {
		_ = client.Remove(out.Name()) // the next write removes it otherwise
	}
	return err
}

// describeEntry carries out Folder and Chmod. It follows no link.
func describeEntry(client *sftp.Client, f VolumeFile, shift idMap) error {
	uid, gid, _ := shift.onHost(f.UID, f.GID) // the caller has checked them
	root, _, _ := shift.onHost(0, 0)
	switch there, err := client.Lstat(f.Path); {
	case errors.Is(err, fs.ErrNotExist) && !f.Folder:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		if err := client.Mkdir(f.Path); err != nil {
			return err
		}
	case err != nil || !f.Chmod || there.Mode()&fs.ModeSymlink != 0 || there.IsDir() != f.Folder:
		return err
	case int(there.Sys().(*sftp.FileStat).UID) != root:
		return client.Chmod(f.Path, fs.FileMode(f.Mode))
	}
	return errors.Join(client.Chown(f.Path, uid, gid), client.Chmod(f.Path, fs.FileMode(f.Mode)))
}

func writeLink(client *sftp.Client, name, target string) error {
	partial := path.Join(path.Dir(name), partialFile)
	_ = client.Remove(partial) // see createPartial
	if err := client.Symlink(target, partial); err != nil {
		return err
	}
	return client.PosixRename(partial, name)
}

var errNoFolder = errors.New("a file or a symbolic link, not a folder")

// makeFolder creates a folder and its parents. It refuses symbolic links, whose targets differ between the volume and the instance.
func makeFolder(client *sftp.Client, folder string) (fs.FileInfo, error) {
	if folder == "/" {
		return client.Stat(folder)
	}
	parent, err := makeFolder(client, path.Dir(folder))
	if err != nil {
		return nil, err
	}
	there, err := client.Lstat(folder)
	switch {
	case err == nil && !there.IsDir():
		return nil, fmt.Errorf("%s is %w", folder, errNoFolder)
	case !errors.Is(err, fs.ErrNotExist):
		return there, err
	}
	if err := client.Mkdir(folder); err != nil {
		return nil, err
	}
	return parent, copyOwner(client, folder, parent)
}
