package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file carries out backup.restore: it gives a group without instances the volumes and server folders of a backup. The rules for whether and what to
// restore are in decide.go and decide_folder.go.

// groupState classifies the group's existing volumes, and finds the configured volumes that are missing.
func (j *Job) groupState() groupState {
	s := groupState{Policy: j.Policy, owner: j.owner(), localOrigin: j.localOrigin(), isServing: j.isServing(), configuredVolumes: j.desiredVolumes()}
	for _, v := range j.live.Volumes {
		switch own := j.ownsVolume(v.Identity()); {
		case own && j.Excludes(v.Config[app.KeyVolume]) && v.Config[app.KeyRestoring] == "":
			// A volume in backup.exclude doesn't have to be consistent with the others, so it doesn't affect the decision.
		case !own && v.Config[app.KeyInBackup] == "": // an upstream's volume, which gets this tag once the group has run with it
			s.freshUpstreamVolumes = append(s.freshUpstreamVolumes, v)
		case v.Config[app.KeyRestoring] != "": // the volume was restored, and no apply has succeeded since
			s.restoringVolumes = append(s.restoringVolumes, v)
		default:
			s.dataVolumes = append(s.dataVolumes, v)
		}
	}

	s.missingVolumes = slices.DeleteFunc(j.desiredVolumes(), func(desired desiredVolume) bool {
		return j.Excludes(desired.key()) || slices.ContainsFunc(j.live.Volumes, func(v volume.Stored) bool { return desired.matches(v.Identity()) })
	})
	return s
}

// isServing reports whether the group has an active instance, not counting its upstreams. A stack that has lost the node with its data counts as not
// serving, so that it can be restored.
func (j *Job) isServing() bool {
	return !j.HasLostDataNode && slices.ContainsFunc(j.live.Instances, func(raw incus.Instance) bool {
		isUpstream := j.Wants[0].App.Restore[raw.Config[app.KeyApp]] // j.live includes the upstreams with restore = true
		return !isUpstream && app.InCurrentFormat(raw.Config)[app.KeyPhase] == string(app.Active)
	})
}

// selectBackup returns the backup from which the group's volumes are restored, or nil if they are not restored.
func (j *Job) selectBackup(ctx context.Context, s groupState) (*openedBackup, error) {
	if needed, err := s.needsBackupList(); !needed {
		return nil, err
	}

	c, err := j.listBackups(ctx, cmp.Or(j.Restore, Latest))
	if err != nil {
		return nil, fmt.Errorf("%w\nTo start without a look at the repository, set backup.restore = %q", err, None)
	}
	chosen, err := s.choose(c)
	if chosen == nil {
		return nil, err
	}

	opened, err := j.openBackup(ctx, c, *chosen)
	if err != nil {
		return nil, err
	}
	if err := checkStorageMatches(opened, s.missingVolumes, nil); err != nil { // nil: the volumes in shared storage are checked with the folders
		return nil, err
	}
	if accepted, err := s.shouldRestore(opened); !accepted {
		return nil, err
	}
	return opened, j.checkImages(ctx, opened)
}

// restore restores the volumes and server folders that backup.restore asks for. The folders' files are downloaded first, but are moved into place only
// after the volumes have been restored.
func (j *Job) restore(ctx context.Context) error {
	s := j.groupState()
	opened, err := j.selectBackup(ctx, s)
	if err != nil {
		return err
	}
	folders, err := j.chooseFolders(ctx, s, opened)
	if err != nil {
		return err
	}

	if err := j.fetchFolders(ctx, folders); err != nil {
		return err
	}
	if opened != nil {
		if err := j.restoreVolumes(ctx, s, opened); err != nil {
			return err
		}
	} else if len(s.dataVolumes) == 0 { // the restored folders, if any, are all the data that the group has
		j.restoredBackup = folders.from // nil if no folder is restored
	}
	return j.publishFolders(ctx, folders)
}

// restoreVolumes creates and fills the volumes of a backup that the server lacks, and restores the group's new upstreams. It tags the volumes with the
// backup's ID, so that an interrupted restore continues with the same backup.
func (j *Job) restoreVolumes(ctx context.Context, s groupState, opened *openedBackup) error {
	volumes, err := j.planVolumes(ctx, opened)
	if err != nil {
		return err
	}
	// Find the volumes that the server still has of services that are no longer configured.
	ofRemovedServices, err := j.Engine.Volumes(nil).Where(ctx, nil, volume.NamesOf(j.owner()), func(v volume.Stored) bool {
		return !j.isOwnerConfigured(v.Identity())
	})
	if err != nil {
		return err
	}

	// Skip the volumes of upstreams, existing volumes, and excluded volumes that are no longer configured. The map volumes is keyed by each volume's
	// folder within the backup.
	for _, v := range opened.Volumes {
		switch {
		case !j.ownsVolume(v.Identity), findCounterpart(j.live.Volumes, v) != nil, findCounterpart(ofRemovedServices, v) != nil:
			delete(volumes, v.Folder)
		case j.Excludes(v.Config[app.KeyVolume]) && !hasMatch(s.configuredVolumes, v):
			delete(volumes, v.Folder)
		case j.isOwnerConfigured(v.Identity): // don't tag the volume of a removed service, because Finish would never clear that tag
			volumes[v.Folder].Config[app.KeyRestoring] = opened.snapshot.ID
		}
	}

	if err := j.fillVolumes(ctx, opened, volumes); err != nil {
		return err
	}
	if err := j.restoreUpstreams(ctx, opened, s.freshUpstreamVolumes); err != nil {
		return err
	}

	for _, p := range s.restoreWarnings(opened, applyTitles) {
		j.warnings = append(j.warnings, p.Warning())
	}
	j.restoredBackup = opened
	return j.tagVolumes(ctx, opened.snapshot.ID)
}

// restoreUpstreams replaces the initial data of newly created upstreams with their data from the backup. Their own applies could not do that, because
// the backup belongs to this group.
func (j *Job) restoreUpstreams(ctx context.Context, opened *openedBackup, fresh []volume.Stored) error {
	p, err := j.createRestorePoint(ctx, opened, fresh)
	if err != nil || len(p.Volumes) == 0 {
		return err
	}
	warnings, err := j.Engine.RestoreOwned(ctx, j.Wants[0].App.Owned(), p) // the upstreams with restore = true
	j.warnings = append(j.warnings, warnings...)
	if err != nil {
		return fmt.Errorf("%w. Its upstreams may be stopped until the next apply", err)
	}
	return nil
}
