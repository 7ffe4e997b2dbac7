//go:build linux

package transfer

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

const (
	attributePrefix = "SCHILY.xattr."
	reportEvery     = 5 * time.Second
	chunk           = 256 << 10
)

var zeros = make([]byte, chunk)

// writer creates the entries of a tar file in a folder.
type writer struct {
	launcher.Progress
	target   string
	folders  map[string]*tar.Header // nil for one without an entry. Nothing is written below any other path, so no link is followed.
	buffer   []byte
	report   func(launcher.Progress)
	reported time.Time

	lastBeyond string // see noteRange
}

func newWriter(target string, report func(launcher.Progress)) *writer {
	_ = unix.Rmdir(filepath.Join(target, "lost+found")) // of a new ext4
	return &writer{target: target, folders: map[string]*tar.Header{".": nil}, buffer: make([]byte, chunk), report: report, reported: time.Now()}
}

// place returns where an entry belongs, and creates the folders above it.
func (w *writer) place(name string) (string, error) {
	if !filepath.IsLocal(name) {
		return "", errors.New("the path leaves the archive")
	}
	return filepath.Join(w.target, name), w.makeFolder(filepath.Dir(filepath.Clean(name)))
}

func (w *writer) makeFolder(name string) error {
	if _, made := w.folders[name]; made {
		return nil
	}
	at, err := w.place(name)
	if err == nil {
		err = os.Mkdir(at, 0o755)
	}
	w.folders[name] = nil
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%q is a link or a file, so the path may leave the archive", name)
	}
	return err
}

// add creates an entry. After an error, the writer must not be used.
func (w *writer) add(h *tar.Header, content io.Reader) error {
	at, err := w.place(h.Name)
	if err == nil {
		err = w.create(at, h, content)
	}
	if errors.Is(err, fs.ErrExist) && unix.Unlink(at) == nil { // a later entry replaces an earlier one
		err = w.create(at, h, content)
	}
	if err != nil {
		return fmt.Errorf("%q: %w", h.Name, err)
	}
	if at != w.target {
		w.Entries++
	}
	w.Newest = max(w.Newest, h.ModTime.Unix())
	w.tick()
	return nil
}

func (w *writer) create(at string, h *tar.Header, content io.Reader) (err error) {
	switch h.Typeflag {
	case tar.TypeDir:
		err = w.makeFolder(filepath.Clean(h.Name))
		w.folders[filepath.Clean(h.Name)] = h
		return err
	case tar.TypeLink:
		first, err := w.place(h.Linkname)
		if err != nil || first == at {
			return err
		}
		return os.Link(first, at)
	case tar.TypeChar, tar.TypeBlock:
		w.Devices++
		return nil
	case tar.TypeSymlink:
		err = os.Symlink(h.Linkname, at)
	case tar.TypeFifo:
		err = unix.Mkfifo(at, 0o600)
	case tar.TypeReg, tar.TypeGNUSparse:
		err = w.writeFile(at, h.Size, content)
	default:
		err = fmt.Errorf("the entry has the unknown type %q", h.Typeflag)
	}
	if err != nil {
		return err
	}
	return w.describe(at, h)
}

// writeFile leaves holes for zeros, so that a sparse file stays small.
func (w *writer) writeFile(at string, size int64, content io.Reader) error {
	file, err := os.OpenFile(at, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	for done := int64(0); done < size && err == nil; w.tick() {
		part := w.buffer[:min(chunk, size-done)]
		last := done+int64(len(part)) == size
		if _, err = io.ReadFull(content, part); err == nil && (last || !bytes.Equal(part, zeros)) {
			_, err = file.WriteAt(part, done)
		}
		done, w.Bytes = done+int64(len(part)), w.Bytes+int64(len(part))
	}
	return errors.Join(err, file.Close())
}

// describe sets the owner first, because that clears the setuid bit and the capabilities.
func (w *writer) describe(at string, h *tar.Header) error {
	mode, err := w.setOwner(at, h)
	if err != nil {
		return err
	}
	for key, value := range h.PAXRecords {
		name, is := strings.CutPrefix(key, attributePrefix)
		if !is || !travels(name) {
			continue
		}
		err := unix.Lsetxattr(at, name, []byte(value), 0)
		if isBeyondRange(err) {
			w.noteRange(h.Name)
		} else if err != nil {
			return fmt.Errorf("could not set the attribute %q: %w", name, err)
		}
	}
	if h.Typeflag != tar.TypeSymlink {
		if err := unix.Chmod(at, mode); err != nil {
			return err
		}
	}
	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, unix.NsecToTimespec(h.ModTime.UnixNano())}
	if !h.AccessTime.IsZero() {
		times[0] = unix.NsecToTimespec(h.AccessTime.UnixNano())
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, at, times, unix.AT_SYMLINK_NOFOLLOW)
}

// travels reports whether an extended attribute belongs to the data. The others belong to a server, such as the labels of SELinux.
func travels(name string) bool {
	return strings.HasPrefix(name, "user.") || strings.HasPrefix(name, "system.posix_acl_") || name == "security.capability"
}

func (w *writer) tick() {
	if time.Since(w.reported) >= reportEvery {
		w.reported = time.Now()
		w.report(w.Progress)
	}
}

// finish describes the folders, whose times and default ACLs would not have survived their files, and waits until all is on the disk.
func (w *writer) finish() error {
	top, err := os.Open(w.target)
	if err != nil {
		return err
	}
	defer top.Close()
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(w.folders))) {
		if h := w.folders[name]; h != nil {
			if err := w.describe(filepath.Join(w.target, name), h); err != nil {
				return fmt.Errorf("%q: %w", name, err)
			}
		}
	}
	w.report(w.Progress)
	return unix.Syncfs(int(top.Fd()))
}
