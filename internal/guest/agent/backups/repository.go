package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// open creates the repository if it doesn't exist.
func (p *Process) open(ctx context.Context) error {
	var major, minor int
	text, err := p.restic(ctx, "version")
	if _, unread := fmt.Sscanf(string(text), "restic %d.%d", &major, &minor); unread != nil || (major == 0 && minor < 17) {
		return errors.Join(fmt.Errorf("the image needs restic 0.17 or later, but has %q", text), err)
	}
	if _, err = p.restic(ctx, "cat", "config", "--no-lock"); !exited(err, NoRepository) {
		return err
	}
	if p.MustExist && p.Settings.Folder() != "" {
		return errNoDisk
	}
	if p.MustExist {
		return fmt.Errorf("%w\nIt has existed before. If it is lost, create a new one with `incus exec %s -- backup restic init`",
			err, p.Settings.Instance)
	}
	for _, entry := range p.Machine.List(backup.LocalFolder) { // only a repository on the server has it
		if entry != "lost+found" {
			return fmt.Errorf("%s is no restic repository, and is not empty: it has %q. Choose an empty folder", p.Settings.Folder(), entry)
		}
	}
	_, err = p.restic(ctx, "init")
	return err
}

// list returns some backups, or all.
func (p *Process) list(ctx context.Context, ids ...string) ([]backup.Snapshot, error) {
	text, err := p.restic(ctx, append([]string{"snapshots", "--json", "--no-lock"}, ids...)...)
	if err != nil {
		return nil, err
	}
	return parseSnapshots(text)
}

// prune applies keep to the backups of some owners, and returns how many it has deleted. options go to `restic prune`.
func (p *Process) prune(ctx context.Context, owners []string, options ...string) (deleted int, err error) {
	if len(p.Settings.Keep) == 0 || len(owners) == 0 {
		return 0, nil
	}
	self, _, err := p.self(ctx)
	if err != nil || self.FailedCheck() != nil { // an old backup may be the only whole one
		return 0, err
	}
	err = p.whileLocked(ctx, packsFile, Exclusive, func() error {
		deleted, err = p.forget(ctx, self, owners)
		if err == nil {
			_, err = p.restic(ctx, append([]string{"prune", "--quiet"}, options...)...)
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("old backups could not be deleted. If the repository is append-only, remove keep. %w", err)
	}
	return deleted, nil
}

func (p *Process) forget(ctx context.Context, self backup.Agent, owners []string) (int, error) {
	all, err := p.list(ctx)
	if err != nil {
		return 0, err
	}
	var ids []string
	for _, owner := range owners {
		r := retention{keep: p.Settings.Keep, owner: owner, origin: p.Settings.Origin(), failed: self.Statuses()[owner].Failed}
		ids = append(ids, r.surplus(all, p.Clock.Now())...)
	}
	for some := range slices.Chunk(ids, idsPerCommand) {
		if _, err := p.restic(ctx, append([]string{"forget", "--quiet"}, some...)...); err != nil {
			return 0, err
		}
	}
	return len(ids), nil
}

// idsPerCommand keeps a command line within the limits of Linux.
const idsPerCommand = 1000
