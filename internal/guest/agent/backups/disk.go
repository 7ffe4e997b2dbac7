package backups

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file handles a repository that is in a folder of the server. The folder is mounted into the agent's container only while a process uses it, so
// that its disk can be attached late, unmounted or swapped.

const (
	mountLockFile = stateFolder + "/mounting" // locked by the process that is mounting or unmounting the repository
	inUseLockFile = stateFolder + "/users"    // locked shared by each process that is using the repository
)

// WithRepository calls do while the repository is mounted. A remote repository needs no mount, so do is simply called.
func (p *Process) WithRepository(ctx context.Context, do func() error) error {
	release, err := p.acquireRepository(ctx)
	defer release()
	if err != nil {
		return err
	}
	return do()
}

// acquireRepository mounts the repository if necessary, and keeps it mounted until release is called. The caller must call release even if there is
// an error.
func (p *Process) acquireRepository(ctx context.Context) (release func(), err error) {
	release = func() {}
	if p.Settings.Folder() == "" { // a remote repository
		return release, nil
	}

	err = p.whileLocked(ctx, mountLockFile, Exclusive, func() error {
		// If another process is using the repository, it is already mounted.
		if err := p.unlessRepositoryInUse(ctx, p.selfHandle().MountRepository); err != nil {
			return fmt.Errorf("could not mount %s: %w", p.Settings.Folder(), err)
		}
		unlock, err := p.Machine.Lock(ctx, inUseLockFile, Shared)
		if err != nil {
			return err
		}
		release = func() {
			unlock()
			p.releaseRepository(ctx)
		}
		return nil
	})

	if err == nil && p.Machine.CheckMounted(backup.LocalFolder) != nil {
		err = fmt.Errorf("%w: the server has no folder %s. Mount its disk, or create it", errNoDisk, p.Settings.Folder())
	}
	return release, err
}

var errNoDisk = errors.New("the repository does not exist")

// releaseRepository unmounts the repository, unless another process is using it. A failure is only logged, because the next use mounts the repository
// again anyway.
func (p *Process) releaseRepository(ctx context.Context) {
	if p.Settings.Folder() == "" {
		return
	}

	ctx = context.WithoutCancel(ctx)
	unmount := func(ctx context.Context) error { return p.selfHandle().UnmountFolders(ctx, backup.LocalFolder) }
	if err := p.whileLocked(ctx, mountLockFile, Exclusive, func() error { return p.unlessRepositoryInUse(ctx, unmount) }); err != nil {
		p.Log.Printf("could not unmount the repository: %s", err)
	}
}

// unlessRepositoryInUse calls do if no process is using the repository, and otherwise does nothing.
func (p *Process) unlessRepositoryInUse(ctx context.Context, do func(context.Context) error) error {
	if err := p.whileLocked(ctx, inUseLockFile, IfFree, func() error { return do(ctx) }); !errors.Is(err, ErrInUse) {
		return err
	}
	return nil
}

// selfHandle returns a backup.Agent for the agent's own instance without a request to Incus. Of the instance, only the name is set.
func (p *Process) selfHandle() backup.Agent {
	a := backup.Agent{Settings: p.Settings, Points: p.restoreStore}
	a.Name = p.Settings.Instance
	return a
}

// probeRepository checks that the repository is available, and removes its stale locks. For a repository in a folder, it runs restic only if there are locks,
// because restic takes half a second to derive the key.
func (p *Process) probeRepository(ctx context.Context) error {
	if p.Settings.Folder() != "" {
		if !p.Machine.Exists(path.Join(backup.LocalFolder, "config")) {
			return fmt.Errorf("%w in %s. Mount its disk. For a new disk, run `incus exec --project %s %s -- backup restic init`",
				errNoDisk, p.Settings.Folder(), p.Settings.Project, p.Settings.Instance)
		}
		if len(p.Machine.List(path.Join(backup.LocalFolder, "locks"))) == 0 {
			return nil
		}
	}
	_, err := p.restic(ctx, "unlock")
	return err
}
