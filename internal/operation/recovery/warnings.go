package recovery

import (
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file builds the warnings that tell the user what backup.restore restores, and what it doesn't.

// warningTitles holds the title for each kind of warning about a restore. Terraform shows only the first warning with a given title, and an apply also
// prints the warnings of its plan. So each kind needs its own title, and the titles of the apply must differ from those of the plan.
type warningTitles struct{ restore, empty, unmounted, upstream, newer, folder string }

var (
	planTitles = warningTitles{
		restore: "Restore from a backup", empty: app.WillStartEmptyTitle, unmounted: "Volume will not be mounted",
		upstream: "Upstream will not be restored", newer: "A newer backup exists", folder: "Folder will not be restored",
	}
	applyTitles = warningTitles{
		restore: "Restored from a backup", empty: "Volume was not restored", unmounted: "Volume is not mounted",
		upstream: "Upstream was not restored", newer: "An older backup was restored", folder: folderNotRestored,
	}
)

// restoreWarnings describes a restore. The first warning names the backup, and the others list the differences between the backup and the configuration.
func (s groupState) restoreWarnings(opened *openedBackup, t warningTitles) []inventory.Problem {
	var (
		others   []inventory.Problem
		replaced string // sentences for the first warning, about the volumes of upstreams that are replaced
	)
	for _, desired := range s.missingVolumes {
		if !slices.ContainsFunc(opened.Volumes, func(v backup.Volume) bool { return desired.matches(v.Identity) }) {
			others = append(others, inventory.Warning(t.empty, "backup %s lacks volume %s, which starts empty", opened.snapshot.ID, desired.name))
		}
	}
	for _, v := range opened.Volumes {
		// Warn about a volume that was mounted at the time of the backup, and that is restored although the configuration no longer has it.
		owner, _ := opened.App(v.Owner())
		isOfUpstream := owner.Upstream != ""
		isRestored := !isOfUpstream && !s.Excludes(v.Config[app.KeyVolume])
		if isRestored && !v.Unused && !hasMatch(s.configuredVolumes, v) {
			others = append(others, inventory.Warning(t.unmounted, "volume %s was in use at the time of backup %s, but the configuration no longer "+
				"has it. It comes back as a kept volume. Mount it, or delete it if you don't need its data", v.Name, opened.snapshot.ID))
		}
	}
	// Terraform has created these volumes of upstreams before the group. They hold only initial data, so a restore replaces them.
	for _, have := range s.freshUpstreamVolumes {
		if slices.ContainsFunc(opened.Volumes, func(v backup.Volume) bool { return v.Same(have.Identity()) }) {
			replaced += fmt.Sprintf(". That replaces volume %s of its upstream, which is kept under another name", have.Name)
		} else {
			others = append(others, inventory.Warning(t.upstream, "backup %s lacks volume %s of its upstream, which stays as it is",
				opened.snapshot.ID, have.Name))
		}
	}
	if len(s.abandonedVolumes) > 0 {
		replaced += fmt.Sprintf(". The volumes that an earlier apply has restored from backup %s are kept under other names",
			s.abandonedVolumes[0].Config[app.KeyRestoring])
	}
	if former := opened.beforeRecovery; former != nil && s.Restore == Latest {
		replaced += fmt.Sprintf(". That backup is from a server that was itself restored at %s. If that was only a trial, set backup.restore = %q, "+
			"which is the last backup of the server before it (%s)", backup.When(opened.snapshot.RecoveredAt), former.ID, backup.When(former.Time))
	}
	for _, folder := range opened.Folders {
		if !slices.Contains(s.Folders, folder.Path) {
			others = append(others, inventory.Warning(t.folder, "backup %s has folder %s, which is not in backup.folders", opened.snapshot.ID, folder.Path))
		}
	}
	// backup.restore may still hold the ID from an earlier restore.
	if newest := opened.newest; newest.Time.After(opened.snapshot.Time) && newest.Time.After(opened.dataTime()) {
		others = append(others, inventory.Warning(t.newer, "it gets backup %s, but the newest is %s (%s, origin %s)",
			opened.snapshot.ID, newest.ID, backup.When(newest.Time), newest.Origin))
	}
	return slices.Insert(others, 0, inventory.Warning(t.restore, "it starts with the data of %s%s%s", opened, opened.exclusionsClause(), replaced))
}

// emptyStartWarning returns the warning for backup.restore = "none".
func (s groupState) emptyStartWarning() inventory.Problem {
	var volumes []string
	for _, desired := range s.missingVolumes {
		volumes = append(volumes, desired.name)
	}
	return inventory.Warning("Start without a backup", "backup.restore is %q, so nothing is restored into %s. Remove it afterwards",
		None, inventory.Joined(volumes))
}

// deferredLookupWarning returns the warning for a plan that can't read the repository, because no agent is running yet.
func deferredLookupWarning(id string) inventory.Problem {
	return inventory.Warning("Backup is looked up during the apply", "it gets the data of the backup %q. The agent doesn't run yet, so only the apply "+
		"can name the ID and the date. To see them in a plan, first apply with -target for the homelabops_backup", id)
}

// noEffectWarnings warns if backup.restore or backup.from has changed, but nothing will be restored.
func (s groupState) noEffectWarnings(before Policy) []inventory.Problem {
	changed := s.Restore != before.Restore || s.From != before.From
	if !changed || !s.RequestsRestore() || s.reasonNotToRestore() == "" {
		return nil
	}

	advice := ""
	switch {
	case s.isServing:
		advice = fmt.Sprintf(". To return to a backup, set restore_point = %q with its ID", app.BackupPoint("…"))
	case len(s.dataVolumes) > 0:
		advice = ". To restore the backup instead, first rename or delete them"
	}
	return []inventory.Problem{inventory.Warning("Nothing is restored", "backup.restore = %q has no effect, because %s%s",
		s.Restore, s.reasonNotToRestore(), advice)}
}
