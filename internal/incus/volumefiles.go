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

// This file writes files into custom volumes. Incus starts an SFTP server (the "file server") for a volume on demand, so no instance is needed.

// VolumeFile describes a file to write to a custom volume. Remove, Folder and Chmod select other actions than writing Content.
type VolumeFile struct {
	Path     string // absolute, from the root of the volume
	Content  string
	Mode     int
	UID, GID int  // as instances see them
	Remove   bool // delete the file, if it exists
	Folder   bool // create a folder, if the path doesn't exist
	Chmod    bool // set Mode on the existing path and keep its content; also set the owner if root owns it
	// IfFound decides what happens if the path exists. If it is nil, the file is replaced.
	IfFound func(FoundFile) ConflictPolicy

	stream io.Reader // if set, it is used instead of Content
}

// LinkPrefix marks the Content of a VolumeFile or FoundFile as a symbolic link. The link's target follows the prefix.
const LinkPrefix = "\x00link to "

// ConflictPolicy specifies what happens to an existing file at the path of a VolumeFile.
type ConflictPolicy int

// The values of ConflictPolicy.
const (
	Replace  ConflictPolicy = iota // overwrite or delete the existing file
	Keep                           // keep the existing file, and skip the VolumeFile
	SetAside                       // first rename the existing file by appending AsideSuffix, plus a number if that name is taken
)

// AsideSuffix is appended to the name of a file that is set aside.
const AsideSuffix = ".homelab-ops-old"

// partialFile is the temporary name of a file while it is being written.
const partialFile = ".homelab-ops.partial"

// WriteStoragePoolVolumeFiles creates or replaces files in a custom volume, each atomically. Missing parent folders are created with the owner and mode of
// their own parent.
//
// It returns ErrUnsupported with Incus 6.0. It returns ErrBusy if the volume's file server was started before a btrfs snapshot was restored, and so still
// serves the deleted subvolume (Incus 7.0.2). That server exits after 15 s without requests.
func (c *Client) WriteStoragePoolVolumeFiles(ctx context.Context, pool, volume string, files []VolumeFile) error {
	if err := c.require(ctx, "custom_volume_sftp", "access to the files of a volume"); err != nil {
		return err
	}

	// Allow only one writer per volume, because all writes use the same temporary name.
	stored, _ := c.link.writers.LoadOrStore([3]string{c.project, pool, volume}, semaphore.NewWeighted(1))
	writer := stored.(*semaphore.Weighted)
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

	shift, err := detectIDMap(client, have.Config[LastIDMapKey])
	if errors.Is(err, fs.ErrNotExist) { // the volume's root is gone: the file server still serves the deleted subvolume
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

// connectVolume opens an SFTP connection to a custom volume. It makes up to three attempts, because Incus 7.0.2 may hand the connection to a file server
// that is just exiting, which closes it without a response. The next request starts a new file server.
func (c *Client) connectVolume(ctx context.Context, pool, volume string) (client *sftp.Client, closeClient func(), err error) {
	for try := 1; ; try++ {
		client, closeClient, err = c.connectVolumeOnce(ctx, pool, volume)
		if c.needsHelper(err) { // the name is ambiguous in the cluster, so reach the files through a temporary instance that mounts the volume
			return c.connectThroughHelper(ctx, pool, volume)
		}
		if !errors.Is(err, io.ErrUnexpectedEOF) || try == 3 {
			return client, closeClient, err
		}
	}
}

// connectVolumeOnce makes one attempt to connect. Incus 7.0.2 rejects another cluster member as the target, so in that case the request is repeated
// without a target. Incus then finds the volume, provided that only one member has a volume of that name.
func (c *Client) connectVolumeOnce(ctx context.Context, pool, volume string) (client *sftp.Client, closeClient func(), err error) {
	k := call{path: volumesPath(pool, volume, "sftp"), target: true}
	if client, closeClient, err = c.connectFiles(ctx, k); c.target == "" || !errors.Is(err, ErrInvalid) {
		return client, closeClient, err
	}
	k.target = false
	return c.connectFiles(ctx, k)
}

// detectIDMap returns the map with which the client must translate file owners from container IDs to host IDs, or nil if the file server does that itself.
// idmap is that map as Incus stores it in the volume's configuration.
//
// The file server of Incus 7.0.2 expects host IDs, while later releases expect container IDs. To tell them apart, detectIDMap tries to give a temporary
// file the highest host ID of the map, which only the former accepts.
func detectIDMap(client *sftp.Client, idmap string) (idMap, error) {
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

// createPartial creates an empty partialFile in a folder. It never follows a symbolic link that an application may have put at that name.
func createPartial(client *sftp.Client, folder string) (*sftp.File, error) {
	name := path.Join(folder, partialFile)
	_ = client.Remove(name) // may be left over from a killed apply; if the removal fails, so does OpenFile
	return client.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
}

// resolveConflict applies f.IfFound to an existing file at f.Path, and reports whether the path may now be written or removed.
func resolveConflict(client *sftp.Client, f VolumeFile) (bool, error) {
	if f.IfFound == nil {
		return true, nil
	}
	found, err := findFile(client, f.Path)
	if err != nil || found == nil {
		return err == nil, err
	}
	if policy := f.IfFound(*found); policy != SetAside {
		return policy == Replace, nil
	}

	// Set the file aside under the first free name: with AsideSuffix, then with ".2" after that, and so on.
	for n, name := 2, f.Path+AsideSuffix; ; n, name = n+1, fmt.Sprintf("%s%s.%d", f.Path, AsideSuffix, n) {
		if _, err := client.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			return true, client.PosixRename(f.Path, name)
		} else if err != nil {
			return false, err
		}
	}
}

// writeVolumeFile carries out one VolumeFile. It writes content to a temporary file and renames that, so that the change is atomic.
func writeVolumeFile(client *sftp.Client, f VolumeFile, shift idMap) error {
	if proceed, err := resolveConflict(client, f); err != nil || !proceed {
		return err
	}
	if f.Remove {
		if err := client.Remove(f.Path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}

	uid, gid, err := shift.toHost(f.UID, f.GID)
	if err != nil {
		return err
	}
	switch _, err := makeFolder(client, path.Dir(f.Path)); {
	case errors.Is(err, errNoFolder) && (f.Folder || f.Chmod): // a parent is a file or a link; only writing content treats that as an error
		return nil
	case err != nil:
		return err
	case f.Folder || f.Chmod:
		return applyFolderOrChmod(client, f, shift)
	}

	if existing, err := client.Lstat(f.Path); err == nil && existing.IsDir() {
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
		_ = client.Remove(out.Name()) // if this fails, the next write removes the file
	}
	return err
}

// applyFolderOrChmod carries out a VolumeFile with Folder or Chmod. It never follows a symbolic link.
func applyFolderOrChmod(client *sftp.Client, f VolumeFile, shift idMap) error {
	uid, gid, _ := shift.toHost(f.UID, f.GID) // the caller has already checked for an error
	root, _, _ := shift.toHost(0, 0)
	switch existing, err := client.Lstat(f.Path); {
	case errors.Is(err, fs.ErrNotExist) && !f.Folder: // Chmod doesn't create a file
		return nil
	case errors.Is(err, fs.ErrNotExist):
		if err := client.Mkdir(f.Path); err != nil {
			return err
		}
	// Leave the path as it is if Chmod isn't set, or if it is a link or has another type than expected. err is nil in those cases.
	case err != nil || !f.Chmod || existing.Mode()&fs.ModeSymlink != 0 || existing.IsDir() != f.Folder:
		return err
	case int(existing.Sys().(*sftp.FileStat).UID) != root: // keep an owner other than root
		return client.Chmod(f.Path, fs.FileMode(f.Mode))
	}
	return errors.Join(client.Chown(f.Path, uid, gid), client.Chmod(f.Path, fs.FileMode(f.Mode)))
}

// writeLink atomically creates or replaces a symbolic link.
func writeLink(client *sftp.Client, name, target string) error {
	partial := path.Join(path.Dir(name), partialFile)
	_ = client.Remove(partial) // see createPartial
	if err := client.Symlink(target, partial); err != nil {
		return err
	}
	return client.PosixRename(partial, name)
}

var errNoFolder = errors.New("a file or a symbolic link, not a folder")

// makeFolder creates a folder and its parents. It rejects symbolic links, because their targets resolve differently in the volume and in an instance.
// It returns the FileInfo of the deepest folder that already existed, whose owner and mode the new folders get.
func makeFolder(client *sftp.Client, folder string) (fs.FileInfo, error) {
	if folder == "/" {
		return client.Stat(folder)
	}
	parent, err := makeFolder(client, path.Dir(folder))
	if err != nil {
		return nil, err
	}
	existing, err := client.Lstat(folder)
	switch {
	case err == nil && !existing.IsDir():
		return nil, fmt.Errorf("%s is %w", folder, errNoFolder)
	case !errors.Is(err, fs.ErrNotExist):
		return existing, err
	}
	if err := client.Mkdir(folder); err != nil {
		return nil, err
	}
	return parent, copyOwner(client, folder, parent)
}
