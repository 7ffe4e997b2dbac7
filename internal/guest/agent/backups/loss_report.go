package backups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// afterTags returns the afterTag of the new backup; none if the repository can't be listed, which must not keep a backup from being made.
func (u *uploading) afterTags(ctx context.Context) []string {
	if u.acceptsLoss || u.acceptsFolders {
		return []string{afterTag + noBaseline}
	}
	all, err := u.list(ctx)
	if err != nil {
		return nil
	}
	return []string{afterTag + baseline(all, u.owner, u.Settings.Origin(), u.Clock.Now())}
}

// noteLoss sets backup.Status.Loss for the new backup.
func (u *uploading) noteLoss(ctx context.Context, saved string) {
	all, err := u.list(ctx)
	at := slices.IndexFunc(all, func(s backup.Snapshot) bool { return s.ID == saved })
	if err != nil || at < 0 {
		return
	}

	u.status.Loss = ""
	fuller, lost := all[at].FullerIn(all)
	if !lost {
		return
	}
	u.status.Loss = fmt.Sprintf("backup %s has only %s, but backup %s (%s) has %s. If data is lost, restore it from there. "+
		"If you have deleted or excluded it, run `incus exec --project %s %s -- backup now -accept-loss %s`",
		saved, humanize.IBytes(uint64(all[at].Size)), fuller.ID, backup.When(fuller.Time), humanize.IBytes(uint64(fuller.Size)),
		u.Settings.Project, u.Settings.Instance, u.owner)
	u.Log.Printf("%s: %s", u.owner, u.status.Loss)
}

// losses returns the backup.Status.Loss of all that the agent backs up.
func (p *Process) losses(ctx context.Context) error {
	self, project, err := p.self(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	subjects := p.subjectsOf(self, project)
	for _, owner := range slices.Sorted(maps.Keys(subjects)) {
		loss := self.Statuses()[owner].Loss
		if s := subjects[owner]; s.source != nil {
			loss = s.last.Loss
		}
		if loss != "" {
			err = errors.Join(err, fmt.Errorf("%s: %s", owner, loss))
		}
	}
	return err
}
