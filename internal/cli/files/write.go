package files

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"sync"

	"golang.org/x/sync/errgroup"
)

const permissionBits = fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky

// Each file takes several requests to Incus, so small files are read into memory and written concurrently.
const (
	maxSmallFile   = 256 << 10
	parallelWrites = 32
)

// writer writes the entries of one copy.
type writer struct {
	to      Side
	ctx     context.Context // ends with the first failure
	writes  *errgroup.Group
	folders sync.Map // by path: the folderInfo of each folder that has been written to
}

// folderInfo holds what the entries of a folder need to know about it.
type folderInfo struct {
	owner Owner
	isNew bool // this copy has created it, so it has nothing to replace
}

func newWriter(ctx context.Context, to Side) *writer {
	w := &writer{to: to}
	w.writes, w.ctx = errgroup.WithContext(ctx)
	w.writes.SetLimit(parallelWrites)
	return w
}

// add writes an entry at the path name, possibly in the background. A folder is complete when add returns.
func (w *writer) add(name string, e entry) error {
	explain := func(err error) error {
		if err == nil {
			return nil
		}
		return fmt.Errorf("could not write %s, which stays as it was: %w", Quote(name), err)
	}

	switch {
	case w.ctx.Err() != nil:
		return context.Cause(w.ctx)
	case !e.mode.IsRegular(), e.size > maxSmallFile:
		return explain(w.write(name, e))
	}

	content, err := io.ReadAll(io.LimitReader(e.content, e.size))
	if err == nil {
		e.content = bytes.NewReader(content)
		w.writes.Go(func() error { return explain(w.write(name, e)) })
	}
	return explain(err)
}

// wait waits for the writes in the background, and returns their first error.
func (w *writer) wait() error { return w.writes.Wait() }

// folderOf returns the folderInfo for the entry name, which is fsPath in fsys.
func (w *writer) folderOf(name string, fsys fileSystem, fsPath string) (folderInfo, error) {
	if known, isKnown := w.folders.Load(path.Dir(name)); isKnown {
		return known.(folderInfo), nil
	}
	info, err := fsys.Lstat(path.Dir(fsPath))
	if err != nil {
		return folderInfo{}, fmt.Errorf("its folder: %w", err)
	}
	folder := folderInfo{owner: ownerOfFile(fsys, info)}
	w.folders.Store(path.Dir(name), folder)
	return folder, nil
}

// write creates or replaces one entry at the path name. An existing folder is left unchanged, and a replaced file keeps its permissions. The entry is
// created under a temporary name and then renamed, so a failure leaves the old file intact.
func (w *writer) write(name string, e entry) error {
	fsys, fsPath, err := w.to.fileSystemOf(name)
	if err != nil {
		return err
	}
	folder, err := w.folderOf(name, fsys, fsPath)
	if err != nil {
		return err
	}
	existing, err := fs.FileInfo(nil), fs.ErrNotExist
	if !folder.isNew {
		existing, err = fsys.Lstat(fsPath)
	}

	var replaced *Owner
	permissions := e.mode & permissionBits
	switch {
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
	if err := w.to.checkWritable(name); err != nil {
		return err
	}

	// The temporary name depends only on the final name, so that a later copy can remove a partial file that this one leaves behind.
	partial := path.Join(path.Dir(fsPath), fmt.Sprintf(".homelabops-%.8x.partial", sha256.Sum256([]byte(path.Base(fsPath)))))
	owner := ownerOf(e.backupOwner, replaced, w.to.softwareUser(), folder.owner)
	err = createEntry(w.ctx, fsys, partial, e, owner, permissions)
	if err == nil {
		err = fsys.PosixRename(partial, fsPath)
	}
	if err != nil {
		_ = fsys.Remove(partial)
	} else if e.mode.IsDir() {
		w.folders.Store(name, folderInfo{owner: owner, isNew: true})
	}
	return err
}

func ownerOfFile(fsys fileSystem, info fs.FileInfo) Owner {
	uid, gid := fsys.Owner(info)
	return Owner{uid, gid}
}

// createEntry creates an entry at name, with its content, modification time, owner and permissions. It replaces what an earlier copy has left there.
func createEntry(ctx context.Context, fsys fileSystem, name string, e entry, owner Owner, permissions fs.FileMode) (err error) {
	if !e.mode.IsRegular() {
		_ = fsys.Remove(name)
	}
	switch {
	case e.mode.IsDir():
		permissions |= 0o700 // the folder must be writable, because its content is copied next
		err = fsys.Mkdir(name)
	case e.mode.IsRegular():
		err = writeContent(ctx, fsys, name, e, permissions.Perm())
	default:
		return fsys.Symlink(e.linkTarget, name)
	}
	if err != nil {
		return err
	}

	err = cmp.Or(fsys.Chtimes(name, e.modified, e.modified), fsys.Chown(name, owner.UID, owner.GID))
	if err == nil && (e.mode.IsDir() || permissions != permissions.Perm()) { // this comes last, because chown clears the setuid bit
		err = fsys.Chmod(name, permissions)
	}
	return err
}

// writeContent creates a file with the entry's content. It returns an error if ctx is cancelled or the content is shorter than its declared size.
func writeContent(ctx context.Context, fsys fileSystem, name string, e entry, permissions fs.FileMode) error {
	file, err := fsys.create(name)
	if err != nil && fsys.Remove(name) == nil {
		file, err = fsys.create(name)
	}
	if err != nil {
		return err
	}

	content := readerFunc(func(data []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		return e.content.Read(data)
	})
	var size int64
	if err = file.Chmod(permissions); err == nil { // first, so that a private file is never readable for others
		size, err = file.ReadFrom(io.LimitReader(content, e.size))
	}
	if err == nil && size < e.size {
		err = fmt.Errorf("its source has ended after %d of %d bytes", size, e.size)
	}
	return cmp.Or(err, file.Close())
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(data []byte) (int, error) { return f(data) }
