package recovery

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file decides whether backup.restore takes effect, and with which backup. It does no I/O. A backup is restored only for a group without instances,
// and a restore never changes a volume that holds the group's data.
//
// The decision has three steps: needsBackupList, then choose to pick a backup from that list, and shouldRestore once the backup's manifest has been
// read.
//
// s.Restore is the argument backup.restore: None, a backup.Choice such as Latest, or "" if it is not set. s.From is backup.from, another owner whose backups
// are restored. s.Folders is backup.folders, the folders of the server that backups include.

// groupState holds a group's backup policy and its state on the server.
type groupState struct {
	Policy
	owner       string
	localOrigin string // identifies this server and project in backups; empty if no agent is running
	isServing   bool   // the group has active instances
	now         time.Time

	// dataVolumes hold the group's data: its own volumes, and the volumes of upstreams with which it has already run.
	dataVolumes []volume.Stored
	// freshUpstreamVolumes belong to upstreams that Terraform has created before the group, and with which the group has not run yet. They only hold
	// initial data, which a restore may replace.
	freshUpstreamVolumes []volume.Stored
	// restoringVolumes were restored by an earlier apply, and no apply has succeeded since.
	restoringVolumes []volume.Stored
	// abandonedVolumes were restored from another backup than the one that the user names now. The restore sets them aside.
	abandonedVolumes []volume.Stored
	// missingVolumes lists the configured volumes that don't exist, except those that are excluded from backups.
	missingVolumes []desiredVolume

	// configuredVolumes lists all volumes in the configuration.
	configuredVolumes []desiredVolume
}

// withoutAbandonedRestore handles a user who names another backup than the one that a failed apply has restored. It moves the volumes of that restore
// to abandonedVolumes, and returns the state as it is without them.
func (s groupState) withoutAbandonedRestore() groupState {
	isOfOtherBackup := func(v volume.Stored) bool { return !asksFor(choiceOf(s.Restore), choiceOf(v.Config[app.KeyRestoring])) }
	if s.isServing || !s.RequestsRestore() || !slices.ContainsFunc(s.restoringVolumes, isOfOtherBackup) {
		return s
	}

	s.abandonedVolumes, s.restoringVolumes = s.restoringVolumes, nil
	for _, desired := range s.configuredVolumes {
		isAbandoned := slices.ContainsFunc(s.abandonedVolumes, func(v volume.Stored) bool { return desired.matches(v.Identity()) })
		if isAbandoned && !s.Excludes(desired.key()) {
			s.missingVolumes = append(slices.Clip(s.missingVolumes), desired)
		}
	}
	for _, v := range s.abandonedVolumes {
		if isOfUpstream := v.Config[app.KeyInBackup] != ""; isOfUpstream {
			s.freshUpstreamVolumes = append(slices.Clip(s.freshUpstreamVolumes), v)
		}
	}
	return s
}

// asksFor reports whether the data that was restored for one choice is also what the user wants now. Latest continues with any backup, but not with an
// earlier moment.
func asksFor(wanted, restored backup.Choice) bool {
	if wanted.ID == "" {
		return wanted.Moment.Equal(restored.Moment)
	}
	return strings.HasPrefix(wanted.ID, restored.ID) && wanted.Moment.Equal(restored.Moment) && wanted.IsLatest == restored.IsLatest
}

// choice returns which data is restored.
func (s groupState) choice() backup.Choice {
	if len(s.restoringVolumes) > 0 { // an interrupted restore must continue with the same backup
		return choiceOf(s.restoringVolumes[0].Config[app.KeyRestoring])
	}
	return choiceOf(cmp.Or(s.Restore, Latest))
}

func (s groupState) lacksData() bool { return len(s.missingVolumes)+len(s.freshUpstreamVolumes) > 0 }

// reasonNotToRestore explains why no value of backup.restore would restore anything. It returns "" if a restore is possible.
func (s groupState) reasonNotToRestore() string {
	switch {
	case s.isServing:
		return "its instances exist"
	case len(s.restoringVolumes) > 0, len(s.Folders) > 0: // an interrupted restore continues, and folders are restored even if the volumes exist
		return ""
	case len(s.dataVolumes) > 0:
		return "the server has the volumes " + describeVolumes(s.dataVolumes)
	case !s.lacksData():
		return "it has no volumes"
	}
	return ""
}

// needsBackupList reports whether the decision depends on the backups in the repository. If it doesn't, no volume is restored. The list is needed even
// if backup.restore is not set, so that a group doesn't start empty by mistake.
func (s groupState) needsBackupList() (bool, error) {
	switch {
	case s.isServing, !s.lacksData() && len(s.restoringVolumes) == 0: // there is nothing to restore
		return false, nil
	case s.Restore == None && s.lacksData() && len(s.restoringVolumes) > 0: // the group would start on half of a backup
		return false, validationError("an earlier apply has restored only a part of its data. Set backup.restore = %q, or delete the volumes %s",
			Latest, describeVolumes(s.restoringVolumes))
	}
	return s.Restore != None, nil
}

// choose returns the backup to pass to shouldRestore, or nil if there is no backup to consider.
func (s groupState) choose(c catalog) (*backup.Snapshot, error) {
	from := cmp.Or(s.From, s.owner)
	own := c.ownedBy(s.owner)
	switch {
	case len(s.restoringVolumes) > 0: // the choice is that of the interrupted restore
	case len(own) == 0 && !s.RequestsRestore(): // the first start of a new group
		return nil, nil
	case len(own) > 0 && len(s.dataVolumes) > 0:
		// The group has data, so this backup is never restored. It only shows whether a missing volume used to have data. Prefer the newest backup from
		// this server.
		return &slices.Concat(own.fromOrigin(s.localOrigin), own)[0], nil
	case len(own) > 0 && from != s.owner && s.Restore == Latest: // Latest could mean the group's own backup or that of backup.from
		return nil, validationError("the repository has backups of both %q and %q. Remove backup.from, or set backup.restore to the ID of a backup",
			s.owner, from)
	}

	chosen, err := c.choose(s.choice(), s.now, s.localOrigin, from)
	if err != nil {
		return nil, err
	}
	return &chosen, nil
}

// shouldRestore reports whether the group's volumes are restored from the chosen backup. It returns an error if the user has to decide, for example
// because the group would start without data that the backup has.
func (s groupState) shouldRestore(opened *openedBackup) (bool, error) {
	firstNeeded := slices.IndexFunc(opened.Volumes, s.needsVolume)
	switch {
	case len(s.dataVolumes) > 0 && firstNeeded < 0: // the group has data, and the backup has nothing that it lacks
		return false, nil
	case len(s.dataVolumes) > 0: // the group has only a part of its data
		return false, validationError("the server has the volumes %s, but not the data of %s, which is in %s. Data from two moments may not fit together. "+
			"To restore all, rename or delete these volumes. To go on without the backup, set backup.restore = %q",
			describeVolumes(s.dataVolumes), opened.Volumes[firstNeeded].Name, opened, None)
	case len(s.restoringVolumes) > 0: // continue the interrupted restore
	case !s.RequestsRestore(): // the group has no data, and the user has not chosen whether to restore
		return false, validationError(
			"it would start without its data, but the repository has %s. Set backup.restore = %q to restore that, or %q to start empty",
			opened, Latest, None)
	case s.folderAdoptedSince(opened) != "":
		return false, validationError("%s has %s as a folder, and no volume in its place. Restore it without adopt_folders, and with that path in "+
			"backup.folders. Then adopt the folder again. If the folder still has its files, backup.restore = %q copies these",
			opened, s.folderAdoptedSince(opened), None)
	case len(opened.Volumes) == 0 && len(opened.Folders) > 0: // the backup has only folders, so the volumes were added later and start empty
		return false, nil
	case firstNeeded < 0:
		return false, validationError("%s has none of its volumes. Use the configuration of that time", opened)
	}
	return true, nil
}

// folderAdoptedSince returns the path of a server folder in the backup that has since been replaced by a volume (see adopt_folders), if that volume is
// missing and nothing would restore the folder's files. It returns "" if there is no such folder.
func (s groupState) folderAdoptedSince(opened *openedBackup) string {
	for _, desired := range s.missingVolumes {
		// Only a volume of a stack (Common) can replace a folder, and it needs the folder only if the backup lacks the volume.
		if desired.Common == nil || slices.ContainsFunc(opened.Volumes, func(v backup.Volume) bool { return desired.matches(v.Identity) }) {
			continue
		}
		for _, folder := range opened.Folders {
			overlaps := app.PathIsWithin(desired.Common.Folder, folder.Path) || app.PathIsWithin(folder.Path, desired.Common.Folder)
			if overlaps && !folder.Empty && !slices.Contains(s.Folders, folder.Path) {
				return folder.Path
			}
		}
	}
	return ""
}

// needsVolume reports whether a volume of a backup has data that the server lacks.
func (s groupState) needsVolume(v backup.Volume) bool {
	return hasMatch(s.missingVolumes, v) || findCounterpart(s.freshUpstreamVolumes, v) != nil
}

// findCounterpart returns the volume in all that corresponds to a volume of a backup, or nil if there is none.
func findCounterpart(all []volume.Stored, v backup.Volume) *volume.Stored {
	if at := slices.IndexFunc(all, func(have volume.Stored) bool { return have.Identity().Same(v.Identity) }); at >= 0 {
		return &all[at]
	}
	return nil
}

// describeVolumes lists volumes with their locations, for use in a message.
func describeVolumes(all []volume.Stored) string {
	var texts []string
	for _, v := range all {
		texts = append(texts, v.Name+" in "+v.String())
	}
	return strings.Join(texts, ", ")
}
