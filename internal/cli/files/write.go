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

const allRights = fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky

// write creates or replaces one entry. A folder that exists stays as it is, and a replaced file passes on its rights.
func write(ctx context.Context, to Side, name string, e entry) error {
	d, at, err := to.find(name)
	if err != nil {
		return err
	}
	folder, err := d.Lstat(path.Dir(at))
	if err != nil {
		return fmt.Errorf("its folder: %w", err)
	}

	var replaced *Owner
	rights := e.mode & allRights
	switch there, err := d.Lstat(at); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case there.IsDir() && e.mode.IsDir():
		return nil
	case e.mode.IsDir():
		return errors.New("it exists, and is not a folder")
	case there.Mode().IsRegular():
		replaced = new(ownerOn(d, there))
		rights = there.Mode() & allRights
	case there.Mode().Type() != fs.ModeSymlink:
		return errors.New("it exists, and is not a file")
	}
	if err := to.checkReplace(name); err != nil {
		return err
	}

	partial := path.Join(path.Dir(at), fmt.Sprintf(".homelabops-%.8x.partial", sha256.Sum256([]byte(path.Base(at)))))
	_ = d.Remove(partial) // a killed copy may have left it
	err = prepare(ctx, d, partial, e, ownerOf(e.owner, replaced, to.user(), ownerOn(d, folder)), rights)
	if err == nil {
		err = d.PosixRename(partial, at)
	}
	if err != nil {
		_ = d.Remove(partial) // or else the next copy does
	}
	return err
}

func ownerOn(d disk, info fs.FileInfo) Owner {
	uid, gid := d.Owner(info)
	return Owner{uid, gid}
}

// prepare makes an entry under another name.
func prepare(ctx context.Context, d disk, name string, e entry, owner Owner, rights fs.FileMode) (err error) {
	switch {
	case e.mode.IsDir():
		rights |= 0o700 // it is yet to be filled
		err = d.Mkdir(name)
	case e.mode.IsRegular():
		err = fill(ctx, d, name, e)
	default:
		return d.Symlink(e.target, name)
	}
	if err != nil {
		return err
	}
	return cmp.Or(d.Chtimes(name, e.modified, e.modified), d.Chown(name, owner.UID, owner.GID), d.Chmod(name, rights)) // chown clears setuid
}

func fill(ctx context.Context, d disk, name string, e entry) error {
	content := readerFunc(func(data []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		return e.content.Read(data)
	})

	size, err := d.create(name, io.LimitReader(content, e.size))
	if err == nil && size < e.size {
		return fmt.Errorf("its source has ended after %d of %d bytes", size, e.size)
	}
	return err
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(data []byte) (int, error) { return f(data) }
