//go:build linux

package transfer

import (
	"archive/tar"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// Copy fills a folder from another one. It fails if a program has a file of the source open for writing, or changes the source meanwhile.
func Copy(source, target string, report func(launcher.Progress)) error {
	w := newWriter(target, report)
	before, err := walk(source, func(name string, stat *syscall.Stat_t) error {
		if w.tick(); stat.Mode&unix.S_IFMT != unix.S_IFREG {
			return nil
		}
		w.Total += stat.Size
		if err := unix.Access(filepath.Join(source, name), unix.R_OK); errors.Is(err, fs.ErrPermission) {
			return &fs.PathError{Op: "open", Path: filepath.Join(source, name), Err: err}
		}
		if isWritten(filepath.Join(source, name), stat.Uid) {
			return fmt.Errorf("it is in use: a program has %q open for writing", name)
		}
		return nil
	})
	if denied := (*fs.PathError)(nil); errors.As(err, &denied) && errors.Is(err, fs.ErrPermission) { // root may read all others
		w.Unreadable = filepath.Join(".", strings.TrimPrefix(denied.Path, source))
		w.report(w.Progress)
	}
	if err != nil {
		return err
	}
	c := copier{w, source, map[inode]string{}, map[inode]int{}}
	_, err = walk(source, c.copy)
	if after, _ := walk(source, func(string, *syscall.Stat_t) error { return nil }); after != before {
		return errors.New("it is in use: a program has changed it during the copy")
	}
	if err != nil {
		return err
	}
	return w.finish()
}

// walk visits all entries of a folder, and returns a hash that changes with each of them.
func walk(folder string, visit func(name string, stat *syscall.Stat_t) error) (uint64, error) {
	hash := fnv.New64a()
	err := filepath.Walk(folder, func(at string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		name, stat := filepath.Join(".", strings.TrimPrefix(at, folder)), info.Sys().(*syscall.Stat_t)
		if name == ".zfs" && info.IsDir() {
			return fs.SkipDir // the snapshots of a dataset
		}
		fmt.Fprintln(hash, name, stat.Size, stat.Ctim)
		return visit(name, stat)
	})
	return hash.Sum64(), err
}

// isWritten reports whether any process of the server has a file open for writing. Linux then refuses a lease, for which only the owner may ask.
func isWritten(at string, owner uint32) bool {
	fd, err := unix.Open(at, unix.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return false // the copy reports it
	}
	defer func() { _ = unix.Close(fd) }()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	own, _ := unix.SetfsuidRetUid(int(owner))
	defer func() { _ = unix.Setfsuid(own) }()
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_RDLCK)
	return errors.Is(err, unix.EAGAIN)
}

type inode struct{ device, number uint64 }

type copier struct {
	*writer
	source string
	linked map[inode]string // the first name of each file that has several
	names  map[inode]int    // how many of them it has copied
}

var kinds = map[uint32]byte{
	unix.S_IFREG: tar.TypeReg, unix.S_IFDIR: tar.TypeDir, unix.S_IFLNK: tar.TypeSymlink, unix.S_IFIFO: tar.TypeFifo,
	unix.S_IFCHR: tar.TypeChar, unix.S_IFBLK: tar.TypeBlock,
}

func (c copier) copy(name string, stat *syscall.Stat_t) (err error) {
	at, id := filepath.Join(c.source, name), inode{stat.Dev, stat.Ino}
	h := &tar.Header{
		Name: name, Typeflag: kinds[stat.Mode&unix.S_IFMT], Size: stat.Size, Mode: int64(stat.Mode),
		ModTime: time.Unix(stat.Mtim.Unix()), AccessTime: time.Unix(stat.Atim.Unix()),
	}
	h.Uid, h.Gid = ownerOf(at, stat)
	var content *os.File
	switch {
	case h.Typeflag == 0:
		return nil // a socket, which its program creates again
	case c.linked[id] != "":
		h.Typeflag, h.Linkname = tar.TypeLink, c.linked[id]
	case h.Typeflag == tar.TypeSymlink:
		h.Linkname, err = os.Readlink(at)
	case h.Typeflag == tar.TypeReg:
		if content, err = os.Open(at); err == nil {
			defer content.Close()
		}
		if stat.Nlink > 1 {
			c.linked[id] = name
		}
	}
	if err == nil {
		h.PAXRecords, err = c.attributes(name)
	}
	if err != nil {
		return fmt.Errorf("could not read %q: %w", name, err)
	}
	c.countLink(id, stat)
	return c.add(h, content)
}

// countLink counts a file as Unlinked from its first name to its last one.
func (c copier) countLink(id inode, stat *syscall.Stat_t) {
	if c.linked[id] == "" {
		return
	}

	c.names[id]++
	switch c.names[id] {
	case 1:
		c.Unlinked++
		c.UnlinkedBytes += stat.Size
	case int(stat.Nlink):
		c.Unlinked--
		c.UnlinkedBytes -= stat.Size
	}
}

func (c copier) attributes(entry string) (map[string]string, error) {
	at := filepath.Join(c.source, entry)
	n, err := unix.Llistxattr(at, nil)
	if err == nil && n > 0 {
		n, err = unix.Llistxattr(at, c.buffer)
	}
	if errors.Is(err, unix.ENOTSUP) || n == 0 {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	all := map[string]string{}
	for name := range strings.SplitSeq(string(c.buffer[:n]), "\x00") {
		if !travels(name) {
			continue
		}
		n, err = unix.Lgetxattr(at, name, c.buffer)
		if isBeyondRange(err) {
			c.noteRange(entry)
			continue
		}
		if err != nil {
			return nil, err
		}
		all[attributePrefix+name] = string(c.buffer[:n])
	}
	return all, nil
}
