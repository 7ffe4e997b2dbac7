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
	s := groupState{Policy: j.Policy, owner: j.owner(), origin: j.origin(), serves: j.serves(), configured: j.desiredVolumes()}
	for _, v := range j.live.Volumes {
		switch own := j.owns(v.Identity()); {
		case own && j.Excludes(v.Config[app.KeyVolume]) && v.Config[app.KeyRestoring] == "":
			// An excluded volume doesn't have to be consistent with the others, so it doesn't affect the decision.
		case !own && v.Config[app.KeyInBackup] == "":
			s.freshUpstreamVolumes = append(s.freshUpstreamVolumes, v)
		case v.Config[app.KeyRestoring] != "":
			s.restoringVolumes = append(s.restoringVolumes, v)
		default:
			s.dataVolumes = append(s.dataVolumes, v)
		}
	}

	s.missing = slices.DeleteFunc(j.desiredVolumes(), func(w desiredVolume) bool {
		return j.Excludes(w.key()) || slices.ContainsFunc(j.live.Volumes, func(v volume.Stored) bool { return w.matches(v.Identity()) })
	})
	return s
}

// serves reports whether the group has an active instance, not counting its upstreams. A stack that has lost the node with its data counts as not
// serving, so that it can be restored.
func (j *Job) serves() bool {
	return !j.LostData && slices.ContainsFunc(j.live.Instances, func(raw incus.Instance) bool {
		return !j.Wants[0].App.Restore[raw.Config[app.KeyApp]] && app.Current(raw.Config)[app.KeyPhase] == string(app.Active)
	})
}

// selectBackup returns the backup from which the group's volumes are restored, or nil if they are not restored.
func (j *Job) selectBackup(ctx context.Context, s groupState) (*openedBackup, error) {
	if needed, err := s.needsBackupList(); !needed {
		return nil, err
	}

	c, err := j.catalog(ctx, cmp.Or(j.Restore, Latest))
	if err != nil {
		return nil, fmt.Errorf("%w\nTo start without a look at the repository, set backup.restore = %q", err, None)
	}
	chosen, err := s.choose(c)
	if chosen == nil {
		return nil, err
	}

	f, err := j.open(ctx, c, *chosen)
	if err != nil {
		return nil, err
	}
	if err := checkStorageMatches(f, s.missing, nil); err != nil {
		return nil, err
	}
	if accepted, err := s.shouldRestore(f); !accepted {
		return nil, err
	}
	return f, j.checkImages(ctx, f)
}

// restore restores the volumes and server folders that backup.restore asks for. The folders' files are downloaded first, but are moved into place only
// after the volumes have been restored.
func (j *Job) restore(ctx context.Context) error {
	s := j.groupState()
	f, err := j.selectBackup(ctx, s)
	if err != nil {
		return err
	}
	folders, err := j.chooseFolders(ctx, s, f)
	if err != nil {
		return err
	}

	if err := j.fetchFolders(ctx, folders); err != nil {
		return err
	}
	if f != nil {
		if err := j.restoreVolumes(ctx, s, f); err != nil {
			return err
		}
	} else if len(s.dataVolumes) == 0 {
		j.restored = folders.from
	}
	return j.publishFolders(ctx, folders)
}

// restoreVolumes creates and fills the volumes of a backup that the server lacks, and restores the group's new upstreams. It tags the volumes with the
// backup's ID, so that an interrupted restore continues with the same backup.
func (j *Job) restoreVolumes(ctx context.Context, s groupState, f *openedBackup) error {
	volumes, err := j.planVolumes(ctx, f)
	if err != nil {
		return err
	}
	ofRemovedServices, err := j.Engine.Volumes(nil).Where(ctx, nil, volume.NamesOf(j.owner()), func(v volume.Stored) bool {
		return !j.isHolderConfigured(v.Identity())
	})
	if err != nil {
		return err
	}

	// Skip the volumes of upstreams, existing volumes, and excluded volumes that are no longer configured.
	for _, v := range f.Volumes {
		switch {
		case !j.owns(v.Identity), findCounterpart(j.live.Volumes, v) != nil, findCounterpart(ofRemovedServices, v) != nil:
			delete(volumes, v.Folder)
		case j.Excludes(v.Config[app.KeyVolume]) && !isDesired(s.configured, v):
			delete(volumes, v.Folder)
		case j.isHolderConfigured(v.Identity): // don't tag the volume of a removed service, because Finish would never clear that tag
			volumes[v.Folder].Config[app.KeyRestoring] = f.snapshot.ID
		}
	}

	if err := j.fillVolumes(ctx, f, volumes); err != nil {
		return err
	}
	if err := j.restoreUpstreams(ctx, f, s.freshUpstreamVolumes); err != nil {
		return err
	}

	for _, p := range s.restoreWarnings(f, applyTitles) {
		j.warnings = append(j.warnings, p.Warning())
	}
	j.restored = f
	return j.tagVolumes(ctx, f.snapshot.ID)
}

// restoreUpstreams replaces the initial data of newly created upstreams with their data from the backup. Their own applies could not do that, because
// the backup belongs to this group.
func (j *Job) restoreUpstreams(ctx context.Context, f *openedBackup, fresh []volume.Stored) error {
	p, err := j.createRestorePoint(ctx, f, fresh)
	if err != nil || len(p.Volumes) == 0 {
		return err
	}
	warnings, err := j.Engine.RestoreOwned(ctx, j.Wants[0].App.Owned(), p)
	j.warnings = append(j.warnings, warnings...)
	if err != nil {
		return fmt.Errorf("%w. Its upstreams may be stopped until the next apply", err)
	}
	return nil
}
