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

// machine implements backups.Machine for one process.
type machine struct {
	*Agents
	*disk
	instance string
	secrets  backup.Secrets
}

// disk holds the files that the processes of one instance share.
type disk struct {
	mu      sync.Mutex
	files   map[string][]byte
	locks   map[string]*semaphore.Weighted
	started time.Time // the start of the instance for which backups.Process.Start has succeeded
}

func (m *machine) CheckMounted(folder string) error {
	if m.deviceOf(folder)["path"] != folder {
		return fmt.Errorf("nothing is mounted at %s", folder)
	}
	return nil
}

// repo returns what restic finds now.
func (m *machine) repo() *Repository {
	if m.secrets.Settings.Folder() != "" && m.CheckMounted(backup.LocalFolder) != nil {
		return NewRepository()
	}
	m.Agents.mu.Lock()
	defer m.Agents.mu.Unlock()
	return cmp.Or(m.more[m.secrets.Settings.Repository], m.repository)
}

func (m *machine) Measure(_ context.Context, folder string) (u backups.Usage, err error) {
	data, _ := m.server.ReadMounted(m.instance, folder)
	for _, content := range data.Files() {
		u.Files++
		u.Bytes += uint64(len(content))
	}
	if m.ClonesAreCopies {
		u.Changed = m.clock.Now().Add(time.Second)
	}
	return u, nil
}

func (m *machine) Sync(string) error { return nil }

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

func (d *disk) Write(file string, content []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files[file] = append([]byte{}, content...)
	return nil
}

func (d *disk) Remove(file string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[file] == nil {
		return &fs.PathError{Op: "remove", Path: file, Err: fs.ErrNotExist}
	}
	delete(d.files, file)
	return nil
}

// maxSharers is the weight of an exclusive lock.
const maxSharers = 1000

func (d *disk) Lock(ctx context.Context, file string, how backups.LockMode) (unlock func(), err error) {
	d.mu.Lock()
	if d.locks[file] == nil {
		d.locks[file] = semaphore.NewWeighted(maxSharers)
	}
	lock := d.locks[file]
	d.mu.Unlock()
	weight := int64(maxSharers)
	if how == backups.Shared {
		weight = 1
	}
	if how == backups.IfFree {
		if !lock.TryAcquire(weight) {
			return nil, backups.ErrInUse
		}
	} else if err := lock.Acquire(ctx, weight); err != nil {
		return nil, err
	}
	return func() { lock.Release(weight) }, nil
}

// startOnce calls start unless it has succeeded since the instance was started.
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
