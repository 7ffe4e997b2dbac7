package recovery

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file restores the server folders in backup.folders. A restore adds the files that a folder lacks, and never overwrites a file. Folders are not
// backed up at the same instant as the volumes anyway, so a folder is restored even if the volumes have survived.
//
// There are three steps: chooseFolders decides what to restore, fetchFolders downloads the files, and publishFolders moves them into place.
//
// A variable named source is a folder's path on the server. A folder is "vacant" if it is missing, is empty, or holds an unfinished restore.

// folderRestore lists the folders that one apply restores.
type folderRestore struct {
	from    *openedBackup // the backup to restore them from; nil if there are no folders
	folders []backup.Folder
}

// chooseFolders returns the folders to restore for a group without instances. opened is the backup from which its volumes are restored, or nil.
func (j *Job) chooseFolders(ctx context.Context, s groupState, opened *openedBackup) (r folderRestore, err error) {
	if s.isServing || s.Restore == None || len(j.Folders) == 0 {
		return r, nil
	}
	vacant, err := j.vacantFolders(ctx)
	if err == nil {
		r, err = j.compareFolders(ctx, s, opened, vacant)
	}

	// If the comparison with the backup fails, the group may still start with a warning, provided that nothing suggests a loss of data: no volume is
	// restored, no folder is vacant, and the user isn't asking for a recovery.
	mayStartWithoutComparison := opened == nil && !s.requiresFolderComparison(len(vacant) > 0)
	if err != nil && mayStartWithoutComparison && errors.As(err, new(lookupError)) {
		j.warn(folderNotRestored, "its folders stay as they are, and were not compared with a backup: %s.", err)
		return folderRestore{}, nil
	}
	return r, err
}

// lookupError means that a folder could not be compared with its backup, for example because the repository is unreachable.
type lookupError struct{ error }

func (e lookupError) Unwrap() error { return e.error }

// vacantFolders returns the entries of backup.folders that are missing, empty, or hold an unfinished restore.
func (j *Job) vacantFolders(ctx context.Context) (vacant []string, err error) {
	for _, source := range j.Folders {
		isVacant, err := j.isVacant(ctx, source)
		if err != nil {
			return nil, fmt.Errorf("could not look at folder %s: %w", source, err)
		}
		if isVacant {
			vacant = append(vacant, source)
		}
	}
	return vacant, nil
}

// compareFolders compares each folder with the backup, and collects the folders to restore. If opened is nil, it chooses a backup itself.
func (j *Job) compareFolders(ctx context.Context, s groupState, opened *openedBackup, vacant []string) (selected folderRestore, err error) {
	withVolumes := opened != nil
	if !withVolumes {
		opened, err = j.selectBackupForFolders(ctx, s)
	}
	if err != nil {
		return selected, lookupError{err}
	}
	if opened == nil {
		return selected, nil
	}

	if slices.Contains(vacant, j.SharedFolder) { // the stack's folder in shared storage needs a restore, so the backup must have the same volumes in it
		if err := checkStorageMatches(opened, nil, j.sharedVolumeKeys()); err != nil {
			return selected, err
		}
	}

	for _, source := range j.Folders {
		folder := opened.folder(source)
		state := folderState{isVacant: slices.Contains(vacant, source)}
		if folder == nil && state.isVacant && s.RequestsRestore() {
			if err := j.checkFolderNotInBackup(opened, source); err != nil {
				return selected, err
			}
		}
		if folder == nil || (folder.Empty && !s.RequestsRestore()) { // the backup has no files that the folder could lack
			continue
		}

		if !state.isVacant {
			state.Gap, err = j.compareWithBackup(ctx, opened, *folder)
		}
		if err != nil {
			return selected, lookupError{fmt.Errorf("could not compare folder %s with %s: %w", source, opened, err)}
		}

		switch s.actionFor(state, opened.snapshot, withVolumes) {
		case rejectFolder:
			return selected, validationError("folder %s %s, but its files are in %s. Mount its disk. Or set backup.restore = %q to restore them, "+
				"or %q to start without them", source, state.describeLoss(), opened, Latest, None)
		case warnAboutFolder:
			j.warn(folderNotRestored, "%s stays as it is, without %d of the %d files of %s. If you have not deleted them, set backup.restore = %q, "+
				"and apply with -replace.", source, state.Missing, state.Files, opened, opened.snapshot.ID)
		case restoreFolder:
			j.warnDifferingFiles(source, state.Gap)
			selected.from = opened
			selected.folders = append(selected.folders, *folder)
		case leaveFolder:
		}
	}
	return selected, nil
}

// describeLoss returns the end of a sentence that starts with the name of a lost folder.
func (f folderState) describeLoss() string {
	if f.isVacant {
		return "is missing or empty"
	}
	return "lacks most of its data"
}

// checkFolderNotInBackup handles a vacant folder that the backup lacks. It returns an error if the backup has files in a folder that is no longer
// configured, because the path may just have changed. Otherwise it warns that the folder starts empty.
func (j *Job) checkFolderNotInBackup(opened *openedBackup, source string) error {
	unlisted := slices.IndexFunc(opened.Folders, func(one backup.Folder) bool { return !one.Empty && !slices.Contains(j.Folders, one.Path) })
	if unlisted >= 0 {
		return validationError("%s lacks folder %s, which would start empty, but has the files of %s. Restore with that path in backup.folders and "+
			"in the mounts, and change the paths afterwards", opened, source, opened.Folders[unlisted].Path)
	}
	j.warn(folderNotRestored, "backup %s lacks folder %s, which starts empty.", opened.snapshot.ID, source)
	return nil
}

// warnDifferingFiles warns about existing files that differ from the backup, and that the restore keeps.
func (j *Job) warnDifferingFiles(source string, gap backup.Gap) {
	if gap.Differing > 0 {
		j.warn("Existing files were kept", "%s has other files than the backup at %d of its paths, such as %q. A restore overwrites none. "+
			"If you need them as they were, see %sguides/restore.md#get-one-file-back", source, gap.Differing, gap.Examples, app.ManualURL)
	}
}

// compareWithBackup has an agent find the files of a folder that are missing or differ from the backup.
func (j *Job) compareWithBackup(ctx context.Context, opened *openedBackup, folder backup.Folder) (gap backup.Gap, err error) {
	err = j.withFolder(ctx, folder.Path, func(agent backup.Agent, t backup.Transfer) (err error) {
		gap, err = agent.Compare(ctx, opened.transfer(t, folder))
		return err
	})
	return gap, err
}

const folderNotRestored = "Folder was not restored"

func (j *Job) warn(title, format string, args ...any) {
	j.warnings = append(j.warnings, app.Warningf(title, format, args...))
}

// folder returns the backup's entry for a server folder, or nil if the backup lacks the folder.
func (opened *openedBackup) folder(source string) *backup.Folder {
	if at := slices.IndexFunc(opened.Folders, func(one backup.Folder) bool { return one.Path == source }); at >= 0 {
		return &opened.Folders[at]
	}
	return nil
}

// selectBackupForFolders chooses the backup for the folders when no volumes are restored. It ignores the existing volumes in that choice.
func (j *Job) selectBackupForFolders(ctx context.Context, s groupState) (*openedBackup, error) {
	c, err := j.listBackups(ctx, choiceOf(j.Restore).ID)
	if err != nil {
		return nil, fmt.Errorf("%w\nTo start without a look at the repository, set backup.restore = %q", err, None)
	}

	hasOwnData := len(s.dataVolumes) > 0
	s.dataVolumes = nil // s is a copy
	chosen, err := s.choose(c)
	if chosen == nil {
		return nil, err
	}

	opened, err := j.openBackup(ctx, c, *chosen, s.choice())
	// The images must fit the backup only if the group will start on the backup's data.
	if err != nil || hasOwnData || !s.RequestsRestore() {
		return opened, err
	}
	return opened, j.checkImages(ctx, opened)
}

// withFolder mounts a server folder in an agent, calls do, and unmounts the folder.
func (j *Job) withFolder(ctx context.Context, source string, do func(backup.Agent, backup.Transfer) error) error {
	agent, err := j.agents.On(j.Wants[0].Node)
	if err != nil {
		return err
	}

	t := backup.Transfer{Mount: path.Join(backup.TargetFolder, j.owner(), backup.FolderName(source)), Owner: j.owner()}
	const readOnly = false
	if err = agent.MountFolder(ctx, j.mountSources(), source, t.Mount, readOnly); err == nil {
		err = do(agent, t)
	}

	ctx, stop := retry.Detached(ctx, retry.OperationTimeout)
	defer stop()
	return errors.Join(err, agent.UnmountFolders(ctx, t.Mount))
}

func (j *Job) isVacant(ctx context.Context, source string) (vacant bool, err error) {
	err = j.withFolder(ctx, source, func(agent backup.Agent, t backup.Transfer) (err error) {
		vacant, err = agent.IsTargetVacant(ctx, t)
		return err
	})
	if errors.Is(err, backup.ErrNoFolder) {
		return true, nil
	}
	return vacant, err
}

// transfer returns t, set up to read the given folder of this backup.
func (opened *openedBackup) transfer(t backup.Transfer, folder backup.Folder) backup.Transfer {
	t.ID = opened.snapshot.ID
	t.From = opened.snapshot.Owner
	t.Folder = folder.Folder
	return t
}

// fetchFolders downloads the missing files, and records damaged ones. The files are not at their final paths yet, so no service sees them.
func (j *Job) fetchFolders(ctx context.Context, r folderRestore) error {
	for _, folder := range r.folders {
		fetch := func(agent backup.Agent, t backup.Transfer) error {
			j.Engine.Instances().Log(ctx, "restore folder "+folder.Path+" of "+r.from.String(), app.StepLogFields())
			omitted, err := agent.Fetch(ctx, r.from.transfer(t, folder))
			j.warnOmittedMetadata(r.from, omitted)
			return j.collectDamage(err)
		}
		err := j.withFolder(ctx, folder.Path, fetch)
		if errors.Is(err, backup.ErrNoFolder) {
			if err = j.createFolder(ctx, folder.Path); err == nil {
				err = j.withFolder(ctx, folder.Path, fetch)
			}
		}
		if err != nil {
			return withResumeHint(fmt.Errorf("folder %s: %w", folder.Path, err))
		}
	}
	return nil
}

// createFolder creates a missing folder on the server, using a temporary helper container.
func (j *Job) createFolder(ctx context.Context, source string) error {
	host, err := j.Engine.ToolboxHostFor(ctx, j.Wants)
	if err != nil {
		return err
	}
	return toolbox.Use(ctx, j.Engine.Instances(), host, func(tools *toolbox.Toolbox) error {
		err := tools.Create(ctx, source)
		if err == nil {
			return nil
		}

		// The path may be a symbolic link to a new, empty disk. In that case, create the link's target.
		target, resolveErr := tools.Resolve(ctx, source)
		if resolveErr != nil || target == source {
			return errors.Join(err, resolveErr)
		}
		return tools.Create(ctx, target)
	})
}

// publishFolders moves the downloaded files into place, unless there is damage that the user has not accepted.
func (j *Job) publishFolders(ctx context.Context, r folderRestore) error {
	if err := j.checkDamage(r.from, nil); err != nil { // the damaged files that fetchFolders has recorded
		return withResumeHint(err)
	}
	for _, folder := range r.folders {
		err := j.withFolder(ctx, folder.Path, func(agent backup.Agent, t backup.Transfer) error {
			return agent.Publish(ctx, r.from.transfer(t, folder))
		})
		if err != nil {
			return withResumeHint(fmt.Errorf("folder %s: %w", folder.Path, err))
		}
		j.warn("Folder was restored", "%s has the files of %s%s.", folder.Path, r.from, r.from.exclusionsClause())
	}
	return nil
}
