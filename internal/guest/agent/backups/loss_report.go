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

// This file records and reports data loss, which means that a backup is less than half the size of its baseline, an earlier backup of the same owner.
// loss.go contains the rule.

// baselineTags returns the afterTag for the new backup, which names its baseline among the earlier backups. If the user has accepted a loss, the backup
// has no baseline. It returns no tag if the repository could not be listed (listErr), because that failure must not prevent the backup.
func (u *uploadJob) baselineTags(earlier []backup.Snapshot, listErr error) []string {
	if u.acceptsLoss || u.acceptsFolders { // the flags -accept-loss and -accept-folders of `backup now`
		return []string{afterTag + noBaseline}
	}
	if listErr != nil {
		return nil
	}
	return []string{afterTag + nextBaseline(earlier, u.owner, u.Settings.Origin(), u.Clock.Now())}
}

// recordLoss sets or clears backup.Status.Loss, depending on whether the new backup, whose ID is savedID, has lost most of its data.
func (u *uploadJob) recordLoss(ctx context.Context, savedID string) {
	all, err := u.listBackups(ctx)
	at := slices.IndexFunc(all, func(s backup.Snapshot) bool { return s.ID == savedID })
	if err != nil || at < 0 {
		return
	}

	u.status.Loss = ""
	beforeLoss, lost := all[at].FindBeforeLoss(all)
	if !lost {
		return
	}
	u.status.Loss = fmt.Sprintf("backup %s has only %s, but backup %s (%s) has %s. If data is lost, restore it from there. "+
		"If you have deleted or excluded it, run `incus exec --project %s %s -- backup now -accept-loss %s`",
		savedID, humanize.IBytes(uint64(all[at].Size)), beforeLoss.ID, backup.When(beforeLoss.Time), humanize.IBytes(uint64(beforeLoss.Size)),
		u.Settings.Project, u.Settings.Instance, u.owner)
	u.Log.Printf("%s: %s", u.owner, u.status.Loss)
}

// dataLossError returns the backup.Status.DataWarnings of all of the agent's owners as one error, or nil if there are none.
func (p *Process) dataLossError(ctx context.Context) error {
	self, project, err := p.readSelf(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	workloads := p.workloadsOf(self, project)
	for _, owner := range slices.Sorted(maps.Keys(workloads)) {
		status := self.Statuses()[owner]
		if w := workloads[owner]; w.isCluster() { // the agent of another node may have taken the cluster's last backup
			status = w.lastStatus
		}
		for _, w := range status.DataWarnings() {
			err = errors.Join(err, fmt.Errorf("%s: %s", owner, w.Text))
		}
	}
	return err
}
