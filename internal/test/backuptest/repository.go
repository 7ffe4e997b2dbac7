// Package backuptest runs the agents of a homelabops_backup in memory: their real logic, on an incustest.Server, with a simulated restic.
// It uses no files, processes or sockets, so it works in testing/synctest.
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

// Repository is a repository of restic. It outlives the servers that use it, and is safe for concurrent use.
type Repository struct {
	mu         sync.Mutex
	passwords  []string   // none until it is created
	snapshots  []Snapshot // in the order of their creation
	saved      int        // number of IDs that were given out
	unreadable string     // see FailToRead
	damaged    string     // see Damage
	withNTACL  string     // see AddNTACL
	cutAfter   int        // see CutRestoreAfter
	room       int        // see Limit
	downloads  int
	commands   []string
}

// NewRepository returns a repository that the first agent will create.
func NewRepository() *Repository { return &Repository{} }

// Snapshot is a snapshot of restic.
type Snapshot struct {
	ID    string
	Owner string // restic's host
	Time  time.Time
	Tags  []string
	// Volumes has the data by the name of the volume, or by the backup.FolderName of a folder.
	Volumes map[string]incustest.VolumeData

	folder   string
	manifest []byte
	read     int // number of files that the backup has read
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

// FailToRead makes later backups fail to read the files with this name, and save a snapshot without them. The empty name ends that.
func (r *Repository) FailToRead(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unreadable = name
}

// Damage makes the stored data of the files with this name unreadable. The empty name ends that.
func (r *Repository) Damage(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.damaged = name
}

// AddNTACL gives the stored files with this name the attribute security.NTACL, which no agent can set.
func (r *Repository) AddNTACL(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.withNTACL = name
}

// CutRestoreAfter makes the connection fail once, when restores have downloaded so many more files.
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

// Limit makes the repository full with so many snapshots.
func (r *Repository) Limit(snapshots int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.room = snapshots
}

// Calls returns the command lines so far that begin with a command of restic.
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

// AddKey is `restic key add`.
func (r *Repository) AddKey(password string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.passwords = append(r.passwords, password)
}

// Rewrite is `restic rewrite --forget --exclude NAME`.
func (r *Repository) Rewrite(name string) {
	r.edit(func(s *Snapshot) bool {
		before := len(s.Files())
		s.Volumes = without(s.Volumes, name)
		return len(s.Files()) < before
	})
}

// SetTags is `restic tag --set` for one snapshot.
func (r *Repository) SetTags(id string, tags ...string) {
	r.edit(func(s *Snapshot) bool {
		s.Tags = tags
		return s.ID == id
	})
}

// edit replaces each snapshot for which change reports true with a new one.
func (r *Repository) edit(change func(*Snapshot) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for n, s := range r.snapshots {
		if change(&s) {
			s.ID = r.newID()
			r.snapshots[n] = s
		}
	}
}

func without(volumes map[string]incustest.VolumeData, name string) map[string]incustest.VolumeData {
	rest := maps.Clone(volumes)
	for volume, data := range rest {
		rest[volume] = data.Without(func(file string) bool { return path.Base(file) == name })
	}
	return rest
}

// newID returns the same IDs in each run of a test. The caller holds the lock.
func (r *Repository) newID() string {
	r.saved++
	return fmt.Sprintf("%.4x", sha256.Sum256(fmt.Append(nil, r.saved)))
}

// find returns the index of a snapshot. The caller holds the lock.
func (r *Repository) find(id string) (int, error) {
	at := slices.IndexFunc(r.snapshots, func(s Snapshot) bool { return strings.HasPrefix(id, s.ID) })
	if at < 0 {
		return 0, fmt.Errorf("no matching ID found for prefix %q", id)
	}
	return at, nil
}
