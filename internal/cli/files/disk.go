package files

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/pkg/sftp"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// fileSystem provides the file operations that a copy needs, on the local machine, in an instance or in a volume. The exported methods match
// incus.Tree, so that remote gets them by embedding.
type fileSystem interface {
	Lstat(name string) (fs.FileInfo, error)
	ReadLink(name string) (string, error)
	Mkdir(name string) error
	Symlink(target, name string) error
	PosixRename(from, to string) error
	Remove(name string) error
	Chmod(name string, mode fs.FileMode) error
	Chtimes(name string, accessed, modified time.Time) error
	Chown(name string, uid, gid int) error
	Owner(info fs.FileInfo) (uid, gid int)

	list(folder string) ([]string, error)
	open(name string) (io.ReadCloser, error)
	// create creates an empty file. It fails if the name exists.
	create(name string) (newFile, error)
}

// newFile is a file that is open for writing.
type newFile interface {
	io.ReaderFrom
	io.Closer
	Chmod(mode fs.FileMode) error
}

const createFlags = os.O_WRONLY | os.O_CREATE | os.O_EXCL

// local is the local machine, both as a fileSystem and as a Side. Local copies belong to the current user, so Chown does nothing and Chmod drops
// special bits such as setuid.
type local struct{}

func (local) Lstat(name string) (fs.FileInfo, error)    { return os.Lstat(name) }
func (local) ReadLink(name string) (string, error)      { return os.Readlink(name) }
func (local) Mkdir(name string) error                   { return os.Mkdir(name, 0o700) }
func (local) Symlink(target, name string) error         { return os.Symlink(target, name) }
func (local) PosixRename(from, to string) error         { return os.Rename(from, to) }
func (local) Remove(name string) error                  { return os.Remove(name) }
func (local) Chmod(name string, mode fs.FileMode) error { return os.Chmod(name, mode.Perm()) }
func (local) Chtimes(name string, a, m time.Time) error { return os.Chtimes(name, a, m) }
func (local) Chown(string, int, int) error              { return nil }
func (local) Owner(fs.FileInfo) (uid, gid int)          { return 0, 0 }
func (local) open(name string) (io.ReadCloser, error)   { return os.Open(name) }

func (local) list(folder string) (names []string, err error) {
	entries, err := os.ReadDir(folder)
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names, err
}

func (local) create(name string) (newFile, error) { return os.OpenFile(name, createFlags, 0o600) }

// Local returns the Side for the local machine.
func Local() Side { return local{} }

func (l local) fileSystemOf(name string) (fileSystem, string, error) { return l, name, nil }
func (local) softwareUser() Owner                                    { return Owner{} }
func (local) checkWritable(string) error                             { return nil }

func (local) resolveLinks(name string) string {
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		name = resolved
	}
	return filepath.ToSlash(filepath.Clean(name))
}

// remoteFS is the fileSystem of an instance or a volume, accessed through Incus's SFTP API.
type remoteFS struct{ incus.Tree }

func (r remoteFS) open(name string) (io.ReadCloser, error) { return r.Open(name) }

func (r remoteFS) list(folder string) (names []string, err error) {
	entries, err := r.ReadDir(folder)
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names, err
}

func (r remoteFS) create(name string) (newFile, error) {
	file, err := r.OpenFile(name, createFlags)
	return remoteFile{file}, err
}

// remoteFile is a newFile that writes a large file with concurrent requests.
type remoteFile struct{ *sftp.File }

func (f remoteFile) ReadFrom(content io.Reader) (int64, error) {
	const onePacket = 32 << 10
	if limited, isLimited := content.(*io.LimitedReader); isLimited && limited.N <= onePacket { // not worth starting goroutines
		data, err := io.ReadAll(content)
		if err != nil || len(data) == 0 {
			return 0, err
		}
		size, err := f.Write(data)
		return int64(size), err
	}
	return f.ReadFromWithConcurrency(content, 0) // 0 selects the client's maximum concurrency
}
