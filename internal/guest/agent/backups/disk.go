package backups

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// A repository on the server is mounted only while a process uses it. So its disk can come late, be unmounted, and be swapped.

const (
	mountingFile = stateFolder + "/mounting" // locked by the process that mounts or unmounts the repository
	usersFile    = stateFolder + "/users"    // locked by all that use it
)

// WithRepository calls do while restic can find the repository.
func (p *Process) WithRepository(ctx context.Context, do func() error) error {
	release, err := p.useRepository(ctx)
	defer release()
	if err != nil {
		return err
	}
	return do()
}

// useRepository also returns release with an error.
func (p *Process) useRepository(ctx context.Context) (release func(), err error) {
	release = func() {}
	if p.Settings.Folder() == "" {
		return release, nil
	}
	err = p.whileLocked(ctx, mountingFile, Exclusive, func() error {
		if err := p.unlessUsed(ctx, p.own().MountRepository); err != nil {
			return fmt.Errorf("could not mount %s: %w", p.Settings.Folder(), err)
		}
		unlock, err := p.Machine.Lock(ctx, usersFile, Shared)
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

// releaseRepository unmounts the repository, unless another process uses it. If that fails, the next use mounts it again all the same.
func (p *Process) releaseRepository(ctx context.Context) {
	if p.Settings.Folder() == "" {
		return
	}
	ctx = context.WithoutCancel(ctx)
	unmount := func(ctx context.Context) error { return p.own().UnmountFolders(ctx, backup.LocalFolder) }
	if err := p.whileLocked(ctx, mountingFile, Exclusive, func() error { return p.unlessUsed(ctx, unmount) }); err != nil {
		p.Log.Printf("could not unmount the repository: %s", err)
	}
}

func (p *Process) unlessUsed(ctx context.Context, do func(context.Context) error) error {
	if err := p.whileLocked(ctx, usersFile, IfFree, func() error { return do(ctx) }); !errors.Is(err, ErrInUse) {
		return err
	}
	return nil
}

// own returns the agent's instance without reading it.
func (p *Process) own() backup.Agent {
	a := backup.Agent{Settings: p.Settings, Points: p.points}
	a.Name = p.Settings.Instance
	return a
}

// probe returns an error unless the repository is there, and removes its stale locks. For a folder it tries to do without restic, which takes
// half a second to derive the key.
func (p *Process) probe(ctx context.Context) error {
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
