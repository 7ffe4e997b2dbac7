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

// Copy copies the content of the folder source into the folder target, and calls report regularly with its progress. To guarantee a consistent copy, it
// fails if a program has a source file open for writing, or if the source changes during the copy.
func Copy(source, target string, report func(launcher.Progress)) error {
	w := newWriter(target, report)

	// The first pass adds up the sizes, and checks that every file is readable and not in use.
	hashBefore, err := walk(source, func(name string, stat *syscall.Stat_t) error {
		w.reportIfDue()
		if stat.Mode&unix.S_IFMT != unix.S_IFREG {
			return nil
		}
		w.Total += stat.Size
		if err := unix.Access(filepath.Join(source, name), unix.R_OK); errors.Is(err, fs.ErrPermission) {
			return &fs.PathError{Op: "open", Path: filepath.Join(source, name), Err: err}
		}
		if isOpenForWriting(filepath.Join(source, name), stat.Uid) {
			return fmt.Errorf("it is in use: a program has %q open for writing", name)
		}
		return nil
	})
	// This code runs as root of a container. That user can read every file, except those whose owner is outside the container's ID range. Report such
	// a file.
	if denied := (*fs.PathError)(nil); errors.As(err, &denied) && errors.Is(err, fs.ErrPermission) {
		w.Unreadable = filepath.Join(".", strings.TrimPrefix(denied.Path, source))
		w.report(w.Progress)
	}
	if err != nil {
		return err
	}

	// The second pass copies, and the third detects changes. A change takes precedence over an error of the copy, which it may have caused. If the third
	// pass ends early with an error, its hash differs too.
	c := copier{w, source, map[inode]string{}, map[inode]int{}}
	_, err = walk(source, c.copyEntry)
	if hashAfter, _ := walk(source, func(string, *syscall.Stat_t) error { return nil }); hashAfter != hashBefore {
		return errors.New("it is in use: a program has changed it during the copy")
	}
	if err != nil {
		return err
	}
	return w.finish()
}

// walk calls visit for each entry below folder, with its relative path. It returns a hash that changes if any entry changes.
func walk(folder string, visit func(name string, stat *syscall.Stat_t) error) (uint64, error) {
	hash := fnv.New64a()
	err := filepath.Walk(folder, func(at string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		name, stat := filepath.Join(".", strings.TrimPrefix(at, folder)), info.Sys().(*syscall.Stat_t)
		if name == ".zfs" && info.IsDir() {
			return fs.SkipDir // the snapshots of a ZFS dataset
		}
		fmt.Fprintln(hash, name, stat.Size, stat.Ctim)
		return visit(name, stat)
	})
	return hash.Sum64(), err
}

// isOpenForWriting reports whether any process on the server has the file open for writing. It requests a read lease, which Linux refuses in that case.
// Only the file's owner may request a lease, so the thread temporarily switches to that user.
func isOpenForWriting(path string, owner uint32) bool {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return false // the copy will report this error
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

// copier converts the entries of the source folder into tar headers, and passes them to a writer, which creates the entries in the target
// folder. No archive is written.
type copier struct {
	*writer
	source      string
	firstLink   map[inode]string // for each file with several hard links, the name that was copied first
	linksCopied map[inode]int    // for each such file, the number of its links that were copied
}

// tarTypes maps file types to tar entry types.
var tarTypes = map[uint32]byte{
	unix.S_IFREG: tar.TypeReg, unix.S_IFDIR: tar.TypeDir, unix.S_IFLNK: tar.TypeSymlink, unix.S_IFIFO: tar.TypeFifo,
	unix.S_IFCHR: tar.TypeChar, unix.S_IFBLK: tar.TypeBlock,
}

// copyEntry copies one entry of the source folder.
func (c copier) copyEntry(name string, stat *syscall.Stat_t) (err error) {
	path, id := filepath.Join(c.source, name), inode{stat.Dev, stat.Ino}
	h := &tar.Header{
		Name: name, Typeflag: tarTypes[stat.Mode&unix.S_IFMT], Size: stat.Size, Mode: int64(stat.Mode),
		ModTime: time.Unix(stat.Mtim.Unix()), AccessTime: time.Unix(stat.Atim.Unix()),
	}
	h.Uid, h.Gid = ownerOf(path, stat)

	var content *os.File
	switch {
	case h.Typeflag == 0:
		return nil // skip a socket, which its program creates again
	case c.firstLink[id] != "": // another hard link to a file that has been copied
		h.Typeflag, h.Linkname = tar.TypeLink, c.firstLink[id]
	case h.Typeflag == tar.TypeSymlink:
		h.Linkname, err = os.Readlink(path)
	case h.Typeflag == tar.TypeReg:
		if content, err = os.Open(path); err == nil {
			defer content.Close()
		}
		if stat.Nlink > 1 {
			c.firstLink[id] = name
		}
	}
	if err == nil {
		h.PAXRecords, err = c.readXattrs(name)
	}
	if err != nil {
		return fmt.Errorf("could not read %q: %w", name, err)
	}

	c.countLink(id, stat)
	return c.add(h, content)
}

// countLink keeps count of the files that also have a hard link outside the source. Their copies lose that link, so the progress report calls them
// Unlinked. A file is added to that count at its first link, and is subtracted again when all its links have been found.
func (c copier) countLink(id inode, stat *syscall.Stat_t) {
	if c.firstLink[id] == "" {
		return
	}

	c.linksCopied[id]++
	switch c.linksCopied[id] {
	case 1:
		c.Unlinked++
		c.UnlinkedBytes += stat.Size
	case int(stat.Nlink):
		c.Unlinked--
		c.UnlinkedBytes -= stat.Size
	}
}

// readXattrs returns the extended attributes of an entry that should be copied, as PAX records for a tar header.
func (c copier) readXattrs(entry string) (map[string]string, error) {
	path := filepath.Join(c.source, entry)
	n, err := unix.Llistxattr(path, nil) // without a buffer, this returns only the size of the list
	if err == nil && n > 0 {
		n, err = unix.Llistxattr(path, c.buffer)
	}
	if errors.Is(err, unix.ENOTSUP) || n == 0 {
		return nil, nil
	} else if err != nil {
		return nil, err
	}

	all := map[string]string{}
	for name := range strings.SplitSeq(string(c.buffer[:n]), "\x00") {
		if !isPortableXattr(name) {
			continue
		}
		n, err = unix.Lgetxattr(path, name, c.buffer)
		if isUnmappedIDError(err) { // the attribute, such as an ACL, has an ID outside the container's range; leave it out and report that
			c.recordUnmapped(entry)
			continue
		}
		if err != nil {
			return nil, err
		}
		all[attributePrefix+name] = string(c.buffer[:n])
	}
	return all, nil
}
