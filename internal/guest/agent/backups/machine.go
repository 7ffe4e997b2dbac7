package backups

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// Machine is the agent's container: restic, the mounted volumes and folders, and the files that the processes of one agent share.
type Machine interface {
	// Restic runs restic once, and returns its output. If restic exits with a failure, the error has the method ExitCode.
	Restic(ctx context.Context, c Call) (output []byte, err error)

	// CheckMounted keeps a folder of the agent's own disk from passing for a volume.
	CheckMounted(folder string) error
	// Measure walks a mounted volume.
	Measure(ctx context.Context, folder string) (Usage, error)
	// Sync makes what was written to a mounted volume survive a power cut.
	Sync(folder string) error

	// Mounts returns the file system of a folder, and those below it.
	Mounts(folder string) (backup.Mounts, error)
	// HasFiles reports whether there is anything but folders below a folder. It doesn't look into those whose names begin with DownloadPrefix.
	HasFiles(ctx context.Context, folder string) (bool, error)
	// Look describes a file or a folder. It doesn't follow a link at the end of the path.
	Look(file string) (e Entry, exists bool)
	// Merge moves what one folder has into another one, except where that has a file of the same name. The first may be missing.
	Merge(from, to string) error

	// List returns the names in a folder; none if it doesn't exist.
	List(folder string) []string
	Exists(file string) bool
	// MakeFolder also creates its parents. All users can read them.
	MakeFolder(folder string) error
	// Write also creates the folders of the file.
	Write(file string, content []byte) error
	// Remove removes a file or an empty folder.
	Remove(file string) error
	// RemoveAll removes a folder with all that it has.
	RemoveAll(folder string) error
	// Lock waits for the lock of a file. It also ends if the process is killed.
	Lock(ctx context.Context, file string, how LockMode) (unlock func(), err error)
}

// Call is one run of restic.
type Call struct {
	Arguments []string
	Output    io.Writer            // if set, it gets the output in place of the result
	Hear      func(message string) // gets each line of the standard error
	Stall     time.Duration        // Machine.Restic fails with ErrStalled if restic reads and writes next to nothing for this long
}

// Usage describes the files of a volume.
type Usage struct {
	Files   int // regular ones
	Bytes   uint64
	Changed time.Time // the earliest ctime
}

// LockMode reports whether several processes can have a lock.
type LockMode int

// The modes of Machine.Lock.
const (
	Exclusive LockMode = iota
	Shared
	IfFree // like Exclusive, but fails with ErrInUse instead of waiting
)

// Errors of a Machine.
var (
	ErrInUse   = errors.New("another process has the lock")
	ErrStalled = errors.New("it has made no progress")
)
