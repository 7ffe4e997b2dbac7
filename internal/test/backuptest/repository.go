// Package backuptest runs the agent of a homelabops_backup, the program that performs backups and restores on the server, inside a test. The
// agent's real code runs against an in-memory Incus (incustest.Server) and a simulated restic.
// The package uses no files, processes or sockets, so it works in testing/synctest.
//
//	repo := backuptest.NewRepository()
//	agents := repo.Attach(server, clock)
//	server.OnExec = agents.Chain(server.OnExec)
//	// Apply a homelabops_backup named offsite, and a stack that uses it.
//	err := agents.RunScheduled(ctx, "backup-offsite")
package backuptest

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// Repository is a simulated restic repository. It can outlive the servers that use it, and is safe for concurrent use.
type Repository struct {
	mu           sync.Mutex
	passwords    []string   // empty until the repository is initialized
	snapshots    []Snapshot // in the order of their creation
	idCount      int        // number of snapshot IDs generated so far
	unreadable   string     // see FailToRead
	damaged      string     // see Damage
	withNTACL    string     // see AddNTACL
	cutAfter     int        // see CutRestoreAfter
	maxSnapshots int        // see Limit
	downloads    int        // see Downloads
	commands     []string   // see Calls
}

// NewRepository returns an uninitialized repository. The first agent that uses it runs `restic init`.
func NewRepository() *Repository { return &Repository{} }

// Snapshot is a restic snapshot, that is, one backup of one stack or App.
type Snapshot struct {
	ID    string
	Owner string // the stack or App, which is stored as restic's host name
	Time  time.Time
	Tags  []string
	// Volumes holds the saved data, keyed by volume name or, for a server folder, by its backup.FolderName.
	Volumes map[string]incustest.VolumeData

	folder    string // the path that was passed to `restic backup`
	manifest  []byte // the content of backup.ManifestFile
	filesRead int    // number of files that the backup has read
}

// Files returns the contents of the files of all volumes, by paths such as "shop-db/rows".
func (s Snapshot) Files() map[string]string {
	all := map[string]string{}
	for name, data := range s.Volumes {
		for file, content := range data.Files() {
			all[path.Join(name, file)] = content
		}
	}
	return all
}

// Snapshots returns all snapshots, newest first. The caller must not change them.
func (r *Repository) Snapshots() []Snapshot {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Clone(r.snapshots)
	slices.Reverse(all)
	slices.SortStableFunc(all, func(a, b Snapshot) int { return b.Time.Compare(a.Time) })
	return all
}

// FailToRead makes later backups fail to read the files with this base name, and save a snapshot without them. An empty name clears the fault.
func (r *Repository) FailToRead(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unreadable = name
}

// Damage corrupts the stored files with this base name, so that restoring them and `restic check` fail. An empty name clears the fault.
func (r *Repository) Damage(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.damaged = name
}

// AddNTACL gives the stored files with this base name the extended attribute security.NTACL, which an agent is not permitted to set on restore.
func (r *Repository) AddNTACL(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.withNTACL = name
}

// CutRestoreAfter makes the connection fail once, after restores have downloaded the given number of additional files.
func (r *Repository) CutRestoreAfter(files int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cutAfter = r.downloads + files
}

// Downloads returns the number of files that restores have downloaded.
func (r *Repository) Downloads() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.downloads
}

// Limit makes backups fail for lack of space once the repository holds the given number of snapshots. 0 means no limit.
func (r *Repository) Limit(snapshots int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.maxSnapshots = snapshots
}

// Calls returns the command lines of all calls so far to the given restic subcommand, such as "backup".
func (r *Repository) Calls(command string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.commands), func(line string) bool { return !strings.HasPrefix(line, command+" ") })
}

func (r *Repository) exists() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.passwords) > 0
}

// AddKey simulates `restic key add`.
func (r *Repository) AddKey(password string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.passwords = append(r.passwords, password)
}

// Rewrite simulates `restic rewrite --forget --exclude NAME`.
func (r *Repository) Rewrite(name string) {
	r.rewriteSnapshots(func(s *Snapshot) bool {
		before := len(s.Files())
		s.Volumes = withoutFile(s.Volumes, name)
		return len(s.Files()) < before
	})
}

// SetTags simulates `restic tag --set` for one snapshot.
func (r *Repository) SetTags(id string, tags ...string) {
	r.rewriteSnapshots(func(s *Snapshot) bool {
		s.Tags = tags
		return s.ID == id
	})
}

// rewriteSnapshots calls change with a copy of each snapshot. If change returns true, the copy replaces the snapshot, under a new ID as in restic.
func (r *Repository) rewriteSnapshots(change func(*Snapshot) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for n, s := range r.snapshots {
		if change(&s) {
			s.ID = r.newID()
			r.snapshots[n] = s
		}
	}
}

// withoutFile returns a copy of volumes without the files that have the given base name.
func withoutFile(volumes map[string]incustest.VolumeData, name string) map[string]incustest.VolumeData {
	rest := maps.Clone(volumes)
	for volume, data := range rest {
		rest[volume] = data.Without(func(file string) bool { return path.Base(file) == name })
	}
	return rest
}

// newID returns a new snapshot ID. The sequence of IDs is the same in every test run. The caller holds the lock.
func (r *Repository) newID() string {
	r.idCount++
	return fmt.Sprintf("%.4x", sha256.Sum256(fmt.Append(nil, r.idCount)))
}

// find returns the index of a snapshot. The caller holds the lock.
func (r *Repository) find(id string) (int, error) {
	at := slices.IndexFunc(r.snapshots, func(s Snapshot) bool { return strings.HasPrefix(id, s.ID) })
	if at < 0 {
		return 0, fmt.Errorf("no matching ID found for prefix %q", id)
	}
	return at, nil
}
