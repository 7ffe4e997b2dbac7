package backups

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// Machine gives access to the agent's container: the restic program, the mounted volumes and folders, and the files that the agent's processes share.
// It is an interface so that tests can run the agent in memory.
type Machine interface {
	// Restic runs restic once, and returns its standard output. If restic exits with a nonzero status, the error has an ExitCode method.
	Restic(ctx context.Context, c Call) (output []byte, err error)

	// CheckMounted returns an error unless folder is a mount point, so that a folder on the agent's own disk is never mistaken for a volume.
	CheckMounted(folder string) error
	// Measure counts the files in a mounted volume.
	Measure(ctx context.Context, folder string) (Usage, error)
	// Sync flushes a mounted volume to disk, so that its data survives a power cut.
	Sync(folder string) error

	// Mounts describes the file system mounted at folder, and those mounted below it.
	Mounts(folder string) (backup.Mounts, error)
	// HasFiles reports whether the tree below folder contains anything other than folders. It skips folders whose names begin with DownloadPrefix.
	HasFiles(ctx context.Context, folder string) (bool, error)
	// Lstat returns the type and size of a file or folder. It doesn't follow a symbolic link at the end of the path.
	Lstat(file string) (e Entry, exists bool)
	// Merge moves the contents of the first folder into the second, without overwriting existing files. It does nothing if the first doesn't exist.
	Merge(from, to string) error

	// List returns the names in a folder, or nil if the folder doesn't exist.
	List(folder string) []string
	Exists(file string) bool
	// MakeFolder creates a folder and its parents, readable by all users.
	MakeFolder(folder string) error
	// Write writes a file, and creates its parent folders if necessary.
	Write(file string, content []byte) error
	// Remove removes a file or an empty folder.
	Remove(file string) error
	// RemoveAll removes a folder and everything in it.
	RemoveAll(folder string) error
	// Lock waits for the lock on a file and takes it. The lock is released by unlock, or when the process is killed.
	Lock(ctx context.Context, file string, how LockMode) (unlock func(), err error)
}

// Call describes one execution of restic.
type Call struct {
	Arguments    []string
	Output       io.Writer            // if set, receives the standard output, which Machine.Restic then doesn't return
	OnStderr     func(message string) // called for each line of standard error
	StallTimeout time.Duration        // Machine.Restic fails with ErrStalled if restic does almost no I/O for this long
}

// Usage describes the files of a volume.
type Usage struct {
	Files       int       // number of regular files
	Bytes       uint64    // disk space used by those files
	OldestCtime time.Time // the earliest ctime of any file or folder
	// DatabaseLinks holds the targets of the symbolic links through which PostgreSQL reaches its tablespaces and its write-ahead log. The keys are
	// the paths of the links in the volume.
	DatabaseLinks map[string]string
}

// LockMode says whether several processes can hold a lock at the same time.
type LockMode int

// The modes of Machine.Lock.
const (
	Exclusive LockMode = iota
	Shared
	IfFree // like Exclusive, but fails with ErrInUse instead of waiting
)

// Errors that a Machine returns.
var (
	ErrInUse   = errors.New("another process has the lock")
	ErrStalled = errors.New("it has made no progress")
)
