package files

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
)

const permissionBits = fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky

// write creates or replaces one entry at the path name. An existing folder is left unchanged, and a replaced file keeps its permissions. The entry is
// created under a temporary name and then renamed, so a failure leaves the old file intact.
func write(ctx context.Context, to Side, name string, e entry) error {
	fsys, fsPath, err := to.fileSystemOf(name)
	if err != nil {
		return err
	}
	folder, err := fsys.Lstat(path.Dir(fsPath))
	if err != nil {
		return fmt.Errorf("its folder: %w", err)
	}

	var replaced *Owner
	permissions := e.mode & permissionBits
	switch existing, err := fsys.Lstat(fsPath); {
	case errors.Is(err, fs.ErrNotExist): // nothing to replace
	case err != nil:
		return err
	case existing.IsDir() && e.mode.IsDir():
		return nil
	case e.mode.IsDir():
		return errors.New("it exists, and is not a folder")
	case existing.Mode().IsRegular():
		replaced = new(ownerOfFile(fsys, existing))
		permissions = existing.Mode() & permissionBits
	case existing.Mode().Type() != fs.ModeSymlink: // a symbolic link is replaced, but a socket, a pipe or a device is not
		return errors.New("it exists, and is not a file")
	}
	if err := to.checkWritable(name); err != nil {
		return err
	}

	// The temporary name depends only on the final name, so that a later copy can remove a partial file that this one leaves behind.
	partial := path.Join(path.Dir(fsPath), fmt.Sprintf(".homelabops-%.8x.partial", sha256.Sum256([]byte(path.Base(fsPath)))))
	_ = fsys.Remove(partial)
	owner := ownerOf(e.backupOwner, replaced, to.softwareUser(), ownerOfFile(fsys, folder))
	err = createEntry(ctx, fsys, partial, e, owner, permissions)
	if err == nil {
		err = fsys.PosixRename(partial, fsPath)
	}
	if err != nil {
		_ = fsys.Remove(partial)
	}
	return err
}

func ownerOfFile(fsys fileSystem, info fs.FileInfo) Owner {
	uid, gid := fsys.Owner(info)
	return Owner{uid, gid}
}

// createEntry creates an entry at name, with its content, modification time, owner and permissions.
func createEntry(ctx context.Context, fsys fileSystem, name string, e entry, owner Owner, permissions fs.FileMode) (err error) {
	switch {
	case e.mode.IsDir():
		permissions |= 0o700 // the folder must be writable, because its content is copied next
		err = fsys.Mkdir(name)
	case e.mode.IsRegular():
		err = writeContent(ctx, fsys, name, e)
	default:
		return fsys.Symlink(e.linkTarget, name)
	}
	if err != nil {
		return err
	}

	// Chmod comes last, because chown clears the setuid bit.
	return cmp.Or(fsys.Chtimes(name, e.modified, e.modified), fsys.Chown(name, owner.UID, owner.GID), fsys.Chmod(name, permissions))
}

// writeContent creates a file with the entry's content. It returns an error if ctx is cancelled or the content is shorter than its declared size.
func writeContent(ctx context.Context, fsys fileSystem, name string, e entry) error {
	content := readerFunc(func(data []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		return e.content.Read(data)
	})

	size, err := fsys.create(name, io.LimitReader(content, e.size))
	if err == nil && size < e.size {
		return fmt.Errorf("its source has ended after %d of %d bytes", size, e.size)
	}
	return err
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(data []byte) (int, error) { return f(data) }
