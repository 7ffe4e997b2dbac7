package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file carries out backup.restore: it gives a group without instances the volumes and server folders of a backup. The rules for whether and what to
// restore are in decide.go and decide_folder.go.

// groupState classifies the group's existing volumes, and finds the configured volumes that are missing.
func (j *Job) groupState() groupState {
	s := groupState{Policy: j.Policy, owner: j.owner(), localOrigin: j.localOrigin(), isServing: j.isServing(), configuredVolumes: j.desiredVolumes()}
	s.now = j.Engine.Clock.Now()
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
	return s.withoutAbandonedRestore()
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

	c, err := j.listFor(ctx, choiceOf(cmp.Or(j.Restore, Latest)), j.From) // only the original of a copy can still run
	if err != nil {
		return nil, fmt.Errorf("%w\nTo start without a look at the repository, set backup.restore = %q", err, None)
	}
	chosen, err := s.choose(c)
	if chosen == nil {
		return nil, err
	}

	opened, err := j.openBackup(ctx, c, *chosen, s.choice())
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
	if err := j.publishFolders(ctx, folders); err != nil {
		return err
	}

	if from := j.restoredBackup; from != nil && from.snapshot.Owner == j.owner() { // a copy (backup.from) takes the place of no other server
		return j.agents.RecordRecovery(ctx, from.snapshot, from.Manifest, j.Engine.Clock.Now())
	}
	return nil
}

// abandonEarlierRestore makes room for another backup than the one that a failed apply has restored. It keeps the group's own volumes under other
// names, because the user may have repaired them. The volumes of upstreams are in use, so they count as new again, and are restored as such.
func (j *Job) abandonEarlierRestore(ctx context.Context, s groupState) (groupState, error) {
	if len(s.abandonedVolumes) == 0 {
		return s, nil
	}

	volumes := j.Engine.Volumes(nil)
	volumes.Warn = j.warn
	for _, v := range s.abandonedVolumes {
		var err error
		if j.ownsVolume(v.Identity()) {
			err = volumes.SetAside(ctx, v, "it has the data of backup "+v.Config[app.KeyRestoring]+", whose recovery has failed")
		} else {
			err = volumes.Tag(ctx, v, map[string]string{app.KeyRestoring: "", app.KeyInBackup: ""})
		}
		if err != nil {
			return s, fmt.Errorf("could not set volume %s aside: %w", v.Name, err)
		}
	}

	err := j.read(ctx)
	return j.groupState(), err
}

// ExplainFailure adds to the error of a rollout that the restored data is still on the server, and how to go on from there.
func (j *Job) ExplainFailure(err error) {
	failure, isFailure := errors.AsType[*rollout.Failure](err)
	if !isFailure || j.restoredBackup == nil {
		return
	}
	failure.Now = append(failure.Now, fmt.Sprintf("The data that was restored from backup %s is kept, and the next apply starts on it again. "+
		"To try another backup, choose one with `homelabops history %s`, and set backup.restore to its ID.", j.restoredBackup.snapshot.ID, j.owner()))
	if len(j.Folders) > 0 {
		failure.Now = append(failure.Now, "In that case, first move the files out of "+strings.Join(j.Folders, ", ")+", because a restore overwrites none.")
	}
	failure.Now = append(failure.Now, "With on_failure = \"keep\", you can repair the data with `homelabops run`: "+
		app.ManualURL+"guides/jobs.md#repair-a-backup")
}

// restoreVolumes creates and fills the volumes of a backup that the server lacks, and restores the group's new upstreams. It tags the volumes with the
// backup's ID, so that an interrupted restore continues with the same backup.
func (j *Job) restoreVolumes(ctx context.Context, s groupState, opened *openedBackup) error {
	s, err := j.abandonEarlierRestore(ctx, s)
	if err != nil {
		return err
	}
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
			volumes[v.Folder].Config[app.KeyRestoring] = opened.restoringTag()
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
	return j.tagVolumes(ctx, opened.restoringTag())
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
