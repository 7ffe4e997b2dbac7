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

// This file creates the files for both Copy and Unpack, which describe each entry with a tar header. An archive is untrusted input, so no entry may be
// written outside the target folder.

const (
	attributePrefix = "SCHILY.xattr." // prefix of the PAX records that hold extended attributes
	reportInterval  = 5 * time.Second
	chunkSize       = 256 << 10
)

var zeros = make([]byte, chunkSize)

// writer creates tar entries in the folder target, and tracks the progress.
type writer struct {
	launcher.Progress
	target string
	// folders holds the folders that the writer has created, with their headers; the header is nil for a folder without an entry of its own. Entries are
	// written only into these folders, so a symbolic link is never followed.
	folders    map[string]*tar.Header
	buffer     []byte
	report     func(launcher.Progress)
	reportedAt time.Time

	lastUnmapped string // the entry that was last counted for having an ID outside the container's range
}

func newWriter(target string, report func(launcher.Progress)) *writer {
	_ = unix.Rmdir(filepath.Join(target, "lost+found")) // a new ext4 file system has this empty folder
	return &writer{target: target, folders: map[string]*tar.Header{".": nil}, buffer: make([]byte, chunkSize), report: report, reportedAt: time.Now()}
}

// preparePath returns the full path for an entry, and creates its parent folders. It rejects a name that leads outside the target.
func (w *writer) preparePath(name string) (string, error) {
	if !filepath.IsLocal(name) {
		return "", errors.New("the path leaves the archive")
	}
	return filepath.Join(w.target, name), w.makeFolder(filepath.Dir(filepath.Clean(name)))
}

// makeFolder creates a folder and its parents, unless the writer has already done so. It fails if anything else exists at that path.
func (w *writer) makeFolder(name string) error {
	if _, made := w.folders[name]; made {
		return nil
	}
	path, err := w.preparePath(name)
	if err == nil {
		err = os.Mkdir(path, 0o755)
	}
	w.folders[name] = nil
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%q is a link or a file, so the path may leave the archive", name)
	}
	return err
}

// add creates an entry. After an error, the writer must not be used.
func (w *writer) add(h *tar.Header, content io.Reader) error {
	path, err := w.preparePath(h.Name)
	if err == nil {
		err = w.create(path, h, content)
	}
	if errors.Is(err, fs.ErrExist) && unix.Unlink(path) == nil { // a later entry replaces an earlier one
		err = w.create(path, h, content)
	}
	if err != nil {
		return fmt.Errorf("%q: %w", h.Name, err)
	}

	if path != w.target {
		w.Entries++
	}
	w.Newest = max(w.Newest, h.ModTime.Unix())
	w.reportIfDue()
	return nil
}

func (w *writer) create(path string, h *tar.Header, content io.Reader) (err error) {
	switch h.Typeflag {
	case tar.TypeDir:
		err = w.makeFolder(filepath.Clean(h.Name))
		w.folders[filepath.Clean(h.Name)] = h // finish sets the folder's metadata
		return err
	case tar.TypeLink:
		first, err := w.preparePath(h.Linkname)
		if err != nil || first == path { // a hard link to itself needs no work
			return err
		}
		return os.Link(first, path)
	case tar.TypeChar, tar.TypeBlock:
		w.Devices++ // only counted, because an unprivileged container can't create device files
		return nil
	case tar.TypeSymlink:
		err = os.Symlink(h.Linkname, path)
	case tar.TypeFifo:
		err = unix.Mkfifo(path, 0o600)
	case tar.TypeReg, tar.TypeGNUSparse:
		err = w.writeFile(path, h.Size, content)
	default:
		err = fmt.Errorf("the entry has the unknown type %q", h.Typeflag)
	}
	if err != nil {
		return err
	}
	return w.setMetadata(path, h)
}

// writeFile creates a regular file. It skips chunks that contain only zeros, so that a sparse file stays small. The last chunk is always written, which
// gives the file its size.
func (w *writer) writeFile(path string, size int64, content io.Reader) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	for done := int64(0); done < size && err == nil; w.reportIfDue() {
		part := w.buffer[:min(chunkSize, size-done)]
		last := done+int64(len(part)) == size
		if _, err = io.ReadFull(content, part); err == nil && (last || !bytes.Equal(part, zeros)) {
			_, err = file.WriteAt(part, done)
		}
		done, w.Bytes = done+int64(len(part)), w.Bytes+int64(len(part))
	}
	return errors.Join(err, file.Close())
}

// setMetadata sets the owner, the extended attributes, the mode and the times of an entry. The owner comes first, because changing it clears the setuid bit
// and the file capabilities.
func (w *writer) setMetadata(path string, h *tar.Header) error {
	mode, err := w.setOwner(path, h)
	if err != nil {
		return err
	}

	for key, value := range h.PAXRecords {
		name, is := strings.CutPrefix(key, attributePrefix)
		if !is || !isPortableXattr(name) {
			continue
		}
		err := unix.Lsetxattr(path, name, []byte(value), 0)
		if isUnmappedIDError(err) { // the attribute, such as an ACL, names an ID outside the container's range, so it is left out and counted
			w.recordUnmapped(h.Name)
		} else if err != nil {
			return fmt.Errorf("could not set the attribute %q: %w", name, err)
		}
	}

	if h.Typeflag != tar.TypeSymlink {
		if err := unix.Chmod(path, mode); err != nil {
			return err
		}
	}

	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, unix.NsecToTimespec(h.ModTime.UnixNano())} // the access time, then the modification time
	if !h.AccessTime.IsZero() {
		times[0] = unix.NsecToTimespec(h.AccessTime.UnixNano())
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, path, times, unix.AT_SYMLINK_NOFOLLOW)
}

// isPortableXattr reports whether an extended attribute belongs to the data and should be copied. Other attributes, such as SELinux labels, are specific to
// a server.
func isPortableXattr(name string) bool {
	return strings.HasPrefix(name, "user.") || strings.HasPrefix(name, "system.posix_acl_") || name == "security.capability"
}

// reportIfDue reports the progress, at most once per reportInterval.
func (w *writer) reportIfDue() {
	if time.Since(w.reportedAt) >= reportInterval {
		w.reportedAt = time.Now()
		w.report(w.Progress)
	}
}

// finish sets the metadata of the folders, and flushes everything to disk. Folders come last, because creating their files would change their times and
// apply their default ACLs.
func (w *writer) finish() error {
	top, err := os.Open(w.target)
	if err != nil {
		return err
	}
	defer top.Close()

	for _, name := range slices.Backward(slices.Sorted(maps.Keys(w.folders))) {
		if h := w.folders[name]; h != nil {
			if err := w.setMetadata(filepath.Join(w.target, name), h); err != nil {
				return fmt.Errorf("%q: %w", name, err)
			}
		}
	}
	w.report(w.Progress)
	return unix.Syncfs(int(top.Fd()))
}
