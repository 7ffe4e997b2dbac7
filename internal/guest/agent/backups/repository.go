package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file opens the restic repository, lists its backups, and deletes the expired ones.

// open checks the version of restic and that the repository can be read. If the repository doesn't exist, open creates it, unless a previous agent
// has used it (MustExist).
func (p *Process) open(ctx context.Context) error {
	var major, minor int
	text, err := p.restic(ctx, "version")
	if _, parseErr := fmt.Sscanf(string(text), "restic %d.%d", &major, &minor); parseErr != nil || (major == 0 && minor < 17) {
		return errors.Join(fmt.Errorf("the image needs restic 0.17 or later, but has %q", text), err)
	}

	if _, err = p.restic(ctx, "cat", "config", "--no-lock"); !exitedWith(err, ExitNoRepository) {
		return err
	}

	if p.MustExist && p.Settings.Folder() != "" { // the repository is in a folder of the server, whose disk may not be mounted
		return errNoDisk
	}
	if p.MustExist {
		return fmt.Errorf("%w\nIt has existed before. If it is lost, create a new one with `incus exec %s -- backup restic init`",
			err, p.Settings.Instance)
	}

	// Don't create a repository among the user's files. For a remote repository, LocalFolder has no entries.
	for _, entry := range p.Machine.List(backup.LocalFolder) {
		if entry != "lost+found" {
			return fmt.Errorf("%s is no restic repository, and is not empty: it has %q. Choose an empty folder", p.Settings.Folder(), entry)
		}
	}
	_, err = p.restic(ctx, "init")
	return err
}

// listBackups returns the backups with the given IDs, or all backups if no ID is given, newest first.
func (p *Process) listBackups(ctx context.Context, ids ...string) ([]backup.Snapshot, error) {
	all, _, err := p.listRepository(ctx, ids...)
	return all, err
}

// listRepository is like listBackups, and also returns the write-ahead logs.
func (p *Process) listRepository(ctx context.Context, ids ...string) ([]backup.Snapshot, catalogs, error) {
	arguments := append([]string{"snapshots", "--json", "--no-lock"}, ids...)
	text, err := p.restic(ctx, arguments...)
	if errors.Is(err, errIncomplete) { // an agent may just have deleted an upload of the write-ahead log
		text, err = p.restic(ctx, arguments...)
	}
	if err != nil {
		return nil, nil, err
	}
	return parseSnapshots(text)
}

// prune applies the retention policy to the backups of the given owners, deletes the write-ahead log that they no longer need, and returns how many
// snapshots it deleted. options are passed to `restic prune`.
func (p *Process) prune(ctx context.Context, owners []string, options ...string) (deleted int, err error) {
	hasPolicy := len(p.Settings.Keep) > 0
	if len(owners) == 0 || p.startsLog || (!hasPolicy && len(p.Machine.List(logFolder)) == 0) {
		return 0, nil
	}

	// Delete nothing after a failed repository check, because an old backup may be the only intact one.
	agents, err := p.readAgents(ctx)
	if err != nil || agents.FailedCheck() != nil {
		return 0, err
	}
	self, _, err := p.readSelf(ctx)
	if err != nil {
		return 0, err
	}

	err = p.whileLocked(ctx, checkLockFile, IfFree, func() error {
		return p.whileLocked(ctx, pruneLockFile, Exclusive, func() error {
			deleted, err = p.forget(ctx, self, owners)
			if err == nil {
				_, err = p.restic(ctx, append([]string{"prune", "--quiet"}, options...)...)
			}
			return err
		})
	})
	if errors.Is(err, ErrInUse) { // a check is reading the packs, so the next run prunes
		return 0, nil
	}
	if !hasPolicy { // only the write-ahead log was pruned, which an append-only repository refuses
		return deleted, nil
	}
	if err != nil {
		return 0, fmt.Errorf("old backups could not be deleted. If the repository is append-only, remove keep. %w", err)
	}
	return deleted, nil
}

// forget runs `restic forget` for the expired snapshots of the given owners, and returns their number.
func (p *Process) forget(ctx context.Context, self backup.Agent, owners []string) (int, error) {
	all, logs, err := p.listRepository(ctx)
	if err != nil {
		return 0, err
	}

	var ids []string
	for _, owner := range owners {
		r := retention{keep: p.Settings.Keep, owner: owner, origin: p.Settings.Origin(), failedIDs: self.Statuses()[owner].Failed}
		ids = append(ids, r.expiredIDs(all, p.Clock.Now())...)
		ids = append(ids, logs[logSource{owner, r.origin}].Needless(p.Clock.Now())...)
	}
	if err := p.forgetSnapshots(ctx, ids); err != nil {
		return 0, err
	}
	return len(ids), nil
}

func (p *Process) forgetSnapshots(ctx context.Context, ids []string) error {
	for batch := range slices.Chunk(ids, idsPerCommand) {
		if _, err := p.restic(ctx, append([]string{"forget", "--quiet"}, batch...)...); err != nil {
			return err
		}
	}
	return nil
}

// idsPerCommand keeps restic's command line within Linux's size limit.
const idsPerCommand = 1000
