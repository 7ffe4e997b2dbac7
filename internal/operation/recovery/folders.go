package recovery

import (
	"cmp"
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

// A recovery gives a folder of the server the files that it lacks. The folder is not of the moment of the volumes anyway, so it is also
// filled if these have survived.

// folderRestore is the folders that one apply fills.
type folderRestore struct {
	from    *found // nil for none
	folders []backup.Folder
}

// chooseFolders returns what a group without instances gets. f is the backup of its volumes; nil for none.
func (j *Job) chooseFolders(ctx context.Context, s situation, f *found) (r folderRestore, err error) {
	if s.serves || s.Restore == None || len(j.Folders) == 0 {
		return r, nil
	}
	vacant, err := j.vacantFolders(ctx)
	if err == nil {
		r, err = j.compareFolders(ctx, s, f, vacant)
	}

	mayStart := f == nil && !s.needsRepository(len(vacant) > 0)
	if err != nil && mayStart && errors.As(err, new(lookupError)) {
		j.warn(folderNotRestored, "its folders stay as they are, and were not compared with a backup: %s.", err)
		return folderRestore{}, nil
	}
	return r, err
}

// lookupError means that the repository has not told what a folder should have.
type lookupError struct{ error }

func (e lookupError) Unwrap() error { return e.error }

func (j *Job) vacantFolders(ctx context.Context) (vacant []string, err error) {
	for _, source := range j.Folders {
		is, err := j.isVacant(ctx, source)
		if err != nil {
			return nil, fmt.Errorf("could not look at folder %s: %w", source, err)
		}
		if is {
			vacant = append(vacant, source)
		}
	}
	return vacant, nil
}

func (j *Job) compareFolders(ctx context.Context, s situation, f *found, vacant []string) (r folderRestore, err error) {
	withVolumes := f != nil
	if !withVolumes {
		f, err = j.backupOfFolders(ctx, s)
	}
	if err != nil {
		return r, lookupError{err}
	}
	if f == nil {
		return r, nil
	}

	if slices.Contains(vacant, j.Shared) {
		if err := checkStorage(f, nil, j.sharedKeys()); err != nil {
			return r, err
		}
	}

	for _, source := range j.Folders {
		folder := f.folder(source)
		state := folderState{vacant: slices.Contains(vacant, source)}
		if folder == nil && state.vacant && s.Restores() {
			if err := j.startWithout(f, source); err != nil {
				return r, err
			}
		}
		if folder == nil || (folder.Empty && !s.Restores()) {
			continue
		}

		if !state.vacant {
			state.Gap, err = j.gapOf(ctx, f, *folder)
		}
		if err != nil {
			return r, lookupError{fmt.Errorf("could not compare folder %s with %s: %w", source, f, err)}
		}

		switch s.actionFor(state, f.snapshot, withVolumes) {
		case refuseFolder:
			return r, refuse("folder %s %s, but its files are in %s. Mount its disk. Or set backup.restore = %q to restore them, "+
				"or %q to start without them", source, state.loss(), f, Latest, None)
		case mentionFolder:
			j.warn(folderNotRestored, "%s stays as it is, without %d of the %d files of %s. If you have not deleted them, set backup.restore = %q, "+
				"and apply with -replace.", source, state.Missing, state.Files, f, f.snapshot.ID)
		case fillFolder:
			j.noteKept(source, state.Gap)
			r.from = f
			r.folders = append(r.folders, *folder)
		case leaveFolder:
		}
	}
	return r, nil
}

// loss continues a sentence about a folder that is lost.
func (f folderState) loss() string {
	if f.vacant {
		return "is missing or empty"
	}
	return "lacks most of its data"
}

// startWithout returns an error if the backup may have an empty folder's files under another path.
func (j *Job) startWithout(f *found, source string) error {
	unlisted := slices.IndexFunc(f.Folders, func(one backup.Folder) bool { return !one.Empty && !slices.Contains(j.Folders, one.Path) })
	if unlisted >= 0 {
		return refuse("%s lacks folder %s, which would start empty, but has the files of %s. Restore with that path in backup.folders and "+
			"in the mounts, and change the paths afterwards", f, source, f.Folders[unlisted].Path)
	}
	j.warn(folderNotRestored, "backup %s lacks folder %s, which starts empty.", f.snapshot.ID, source)
	return nil
}

func (j *Job) noteKept(source string, gap backup.Gap) {
	if gap.Differing > 0 {
		j.warn("Existing files were kept", "%s has other files than the backup at %d of its paths, such as %q. A restore overwrites none. "+
			"If you need them as they were, see %sguides/backup.md#get-one-file-back", source, gap.Differing, gap.Examples, app.Manual)
	}
}

func (j *Job) gapOf(ctx context.Context, f *found, folder backup.Folder) (gap backup.Gap, err error) {
	err = j.withFolder(ctx, folder.Path, func(agent backup.Agent, t backup.Transfer) (err error) {
		gap, err = agent.Compare(ctx, f.transfer(t, folder))
		return err
	})
	return gap, err
}

const folderNotRestored = "Folder was not restored"

func (j *Job) warn(title, format string, args ...any) {
	j.warnings = append(j.warnings, app.Warningf(title, format, args...))
}

// folder returns nil if the backup lacks a folder.
func (f *found) folder(source string) *backup.Folder {
	if at := slices.IndexFunc(f.Folders, func(one backup.Folder) bool { return one.Path == source }); at >= 0 {
		return &f.Folders[at]
	}
	return nil
}

// backupOfFolders chooses a backup as if the server had no volumes.
func (j *Job) backupOfFolders(ctx context.Context, s situation) (*found, error) {
	c, err := j.catalog(ctx, cmp.Or(j.Restore, Latest))
	if err != nil {
		return nil, fmt.Errorf("%w\nTo start without a look at the repository, set backup.restore = %q", err, None)
	}
	survived := len(s.data) > 0
	s.data = nil
	chosen, err := s.choose(c)
	if chosen == nil {
		return nil, err
	}
	f, err := j.open(ctx, c, *chosen)
	if err != nil || survived || !s.Restores() {
		return f, err
	}
	return f, j.checkImages(ctx, f)
}

// withFolder calls do while an agent has a folder of the server.
func (j *Job) withFolder(ctx context.Context, source string, do func(backup.Agent, backup.Transfer) error) error {
	agent, err := j.agents.On(j.Wants[0].Node)
	if err != nil {
		return err
	}
	t := backup.Transfer{Mount: path.Join(backup.TargetFolder, j.owner(), backup.FolderName(source)), Owner: j.owner()}
	if err = agent.MountFolder(ctx, j.sources(), source, t.Mount, false); err == nil {
		err = do(agent, t)
	}
	ctx, stop := retry.Detached(ctx, retry.OperationTimeout)
	defer stop()
	return errors.Join(err, agent.UnmountFolders(ctx, t.Mount))
}

func (j *Job) isVacant(ctx context.Context, source string) (vacant bool, err error) {
	err = j.withFolder(ctx, source, func(agent backup.Agent, t backup.Transfer) (err error) {
		vacant, err = agent.Vacant(ctx, t)
		return err
	})
	if errors.Is(err, backup.ErrNoFolder) {
		return true, nil
	}
	return vacant, err
}

func (f *found) transfer(t backup.Transfer, folder backup.Folder) backup.Transfer {
	t.ID = f.snapshot.ID
	t.From = f.snapshot.Owner
	t.Folder = folder.Folder
	return t
}

// fetchFolders downloads the folders, and notes their damage. No service sees a file of them yet.
func (j *Job) fetchFolders(ctx context.Context, r folderRestore) error {
	for _, folder := range r.folders {
		fetch := func(agent backup.Agent, t backup.Transfer) error {
			j.Engine.Instances().Log(ctx, "restore folder "+folder.Path+" of "+r.from.String(), app.IsStep())
			omitted, err := agent.Fetch(ctx, r.from.transfer(t, folder))
			j.noteOmitted(r.from, omitted)
			return j.noteDamage(err)
		}
		err := j.withFolder(ctx, folder.Path, fetch)
		if errors.Is(err, backup.ErrNoFolder) {
			if err = j.createFolder(ctx, folder.Path); err == nil {
				err = j.withFolder(ctx, folder.Path, fetch)
			}
		}
		if err != nil {
			return continues(fmt.Errorf("folder %s: %w", folder.Path, err))
		}
	}
	return nil
}

func (j *Job) createFolder(ctx context.Context, source string) error {
	at, err := j.Engine.HostLike(ctx, j.Wants)
	if err != nil {
		return err
	}
	return toolbox.Use(ctx, j.Engine.Instances(), at, func(tools *toolbox.Toolbox) error {
		err := tools.Create(ctx, source)
		if err == nil {
			return nil
		}
		target, unresolved := tools.Resolve(ctx, source) // it may be a link to a disk that is new
		if unresolved != nil || target == source {
			return errors.Join(err, unresolved)
		}
		return tools.Create(ctx, target)
	})
}

// publishFolders moves the files to their places.
func (j *Job) publishFolders(ctx context.Context, r folderRestore) error {
	if err := j.judgeDamage(r.from, nil); err != nil {
		return continues(err)
	}
	for _, folder := range r.folders {
		err := j.withFolder(ctx, folder.Path, func(agent backup.Agent, t backup.Transfer) error {
			return agent.Publish(ctx, r.from.transfer(t, folder))
		})
		if err != nil {
			return continues(fmt.Errorf("folder %s: %w", folder.Path, err))
		}
		j.warn("Folder was restored", "%s has the files of %s%s.", folder.Path, r.from, r.from.without())
	}
	return nil
}
