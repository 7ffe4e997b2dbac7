package files

import (
	"cmp"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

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
	// create writes a new file that no other user can read, and returns its size.
	create(name string, content io.Reader) (int64, error)
}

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

func (local) create(name string, content io.Reader) (int64, error) {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return 0, err
	}
	size, err := io.Copy(file, content)
	return size, cmp.Or(err, file.Close())
}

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

func (r remoteFS) create(name string, content io.Reader) (size int64, err error) {
	file, err := r.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return 0, err
	}
	if err = file.Chmod(0o600); err == nil {
		size, err = file.ReadFromWithConcurrency(content, 0) // 0 selects the client's maximum concurrency
	}
	return size, cmp.Or(err, file.Close())
}
