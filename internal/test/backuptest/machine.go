package backuptest

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/backups"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// machine implements backups.Machine, the agent's interface to its container's file system and to restic, for one agent process. The methods for mounted
// folders are in folders.go, and restic is simulated in restic.go.
type machine struct {
	*Agents
	*disk
	instance string
	secrets  backup.Secrets
}

// disk is the root file system of an agent's instance, with the files and file locks that its processes share.
type disk struct {
	mu      sync.Mutex
	files   map[string][]byte
	locks   map[string]*semaphore.Weighted
	started time.Time // the start time of the instance when backups.Process.Start last succeeded
}

// CheckMounted implements backups.Machine.
func (m *machine) CheckMounted(folder string) error {
	if m.deviceOf(folder)["path"] != folder {
		return fmt.Errorf("nothing is mounted at %s", folder)
	}
	return nil
}

// repo returns the repository that restic would find now. A repository in a server folder appears empty unless that folder is mounted.
func (m *machine) repo() *Repository {
	if m.secrets.Settings.Folder() != "" && m.CheckMounted(backup.LocalFolder) != nil {
		return NewRepository()
	}
	m.Agents.mu.Lock()
	defer m.Agents.mu.Unlock()
	return cmp.Or(m.extraRepositories[m.secrets.Settings.Repository], m.repository)
}

// Measure implements backups.Machine. It counts the files and bytes in a mounted volume.
func (m *machine) Measure(_ context.Context, folder string) (u backups.Usage, err error) {
	data, _ := m.server.ReadMounted(m.instance, folder)
	for _, content := range data.Files() {
		u.Files++
		u.Bytes += uint64(len(content))
	}
	if m.ClonesAreCopies {
		u.OldestCtime = m.clock.Now().Add(time.Second)
	}
	return u, nil
}

// Sync implements backups.Machine.
func (m *machine) Sync(string) error { return nil }

// List implements backups.Machine.
func (d *disk) List(folder string) (names []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for file := range d.files {
		if path.Dir(file) == folder {
			names = append(names, path.Base(file))
		}
	}
	return names
}

// Exists implements backups.Machine. The config file of a local repository exists once the repository has been initialized.
func (m *machine) Exists(file string) bool {
	if file == path.Join(backup.LocalFolder, "config") {
		return m.repo().exists()
	}
	return m.read(file) != nil
}

func (d *disk) read(file string) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.files[file]
}

// Write implements backups.Machine.
func (d *disk) Write(file string, content []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files[file] = append([]byte{}, content...)
	return nil
}

// Remove implements backups.Machine.
func (d *disk) Remove(file string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[file] == nil {
		return &fs.PathError{Op: "remove", Path: file, Err: fs.ErrNotExist}
	}
	delete(d.files, file)
	return nil
}

// exclusiveLockWeight is the capacity of the semaphore behind each file lock. An exclusive lock acquires all of it, and a shared lock acquires 1.
const exclusiveLockWeight = 1000

// Lock implements backups.Machine.
func (d *disk) Lock(ctx context.Context, file string, mode backups.LockMode) (unlock func(), err error) {
	d.mu.Lock()
	if d.locks[file] == nil {
		d.locks[file] = semaphore.NewWeighted(exclusiveLockWeight)
	}
	lock := d.locks[file]
	d.mu.Unlock()

	weight := int64(exclusiveLockWeight)
	if mode == backups.Shared {
		weight = 1
	}
	if mode == backups.IfFree {
		if !lock.TryAcquire(weight) {
			return nil, backups.ErrInUse
		}
	} else if err := lock.Acquire(ctx, weight); err != nil {
		return nil, err
	}
	return func() { lock.Release(weight) }, nil
}

// startOnce calls start unless it has already succeeded since the instance was started. since is the instance's start time.
func (d *disk) startOnce(ctx context.Context, since time.Time, start func(context.Context) error) error {
	unlock, err := d.Lock(ctx, "start", backups.Exclusive)
	if err != nil {
		return err
	}
	defer unlock()
	if d.started.Equal(since) {
		return nil
	}
	if err := start(ctx); err != nil {
		return err
	}
	d.started = since
	return nil
}
