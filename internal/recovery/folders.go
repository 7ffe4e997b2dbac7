package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
)

// A recovery fills a folder of the server only if it is missing or empty. The folder is not of the moment of the volumes anyway, so it is also
// filled if these have survived.

// folderRestore is the folders that one apply fills.
type folderRestore struct {
	from    *found // nil for none
	folders []backup.Folder
}

// chooseFolders returns what a group without instances gets. f is the backup of its volumes; nil for none.
func (j *Job) chooseFolders(ctx context.Context, s situation, f *found) (r folderRestore, err error) {
	if s.serves || s.Restore == None {
		return r, nil
	}
	var vacant []string
	for _, source := range j.Folders {
		is, err := j.isVacant(ctx, source)
		if err != nil {
			return r, fmt.Errorf("could not look at folder %s: %w", source, err)
		}
		if is {
			vacant = append(vacant, source)
		} else if s.Restores() {
			j.warn(folderNotRestored, "%s has files, so it stays as it is. To restore it, delete the instances, move its files away, and apply.", source)
		}
	}
	if len(vacant) == 0 {
		return r, nil
	}
	if f == nil {
		f, err = j.backupOfFolders(ctx, s)
	}
	if f == nil || err != nil {
		return r, err
	}
	unlisted := slices.IndexFunc(f.Folders, func(one backup.Folder) bool { return !one.Empty && !slices.Contains(j.Folders, one.Path) })
	for _, source := range vacant {
		switch folder := f.folder(source); {
		case folder == nil && s.Restores() && unlisted >= 0:
			return r, refuse("%s lacks folder %s, which would start empty, but has the files of %s. Restore with that path in backup.folders and "+
				"in the mounts, and change the paths afterwards", f, source, f.Folders[unlisted].Path)
		case folder == nil && s.Restores():
			j.warn(folderNotRestored, "backup %s lacks folder %s, which starts empty.", f.snapshot.ID, source)
		case folder == nil, folder.Empty && !s.Restores():
		case !s.Restores() && len(s.begun) == 0:
			return r, refuse("folder %s is missing or empty, but its files are in %s. Mount its disk. Or set backup.restore = %q to restore them, "+
				"or %q to start empty", source, f, Latest, None)
		default:
			r.from = f
			r.folders = append(r.folders, *folder)
		}
	}
	return r, nil
}

const folderNotRestored = "Folder was not restored"

func (j *Job) warn(title, format string, args ...any) {
	j.warnings = append(j.warnings, plan.Warning{Title: title, Text: fmt.Sprintf(format, args...)})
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
	if err = agent.MountFolder(ctx, source, t.Mount, false); err == nil {
		err = do(agent, t)
	}
	ctx, stop := retry.Detached(ctx, retry.OperationLimit)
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
			j.Engine.Instances().Log(ctx, "restore folder "+folder.Path+" of "+r.from.String(), nil)
			return j.noteDamage(agent.Fetch(ctx, r.from.transfer(t, folder)))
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
	at, err := j.Engine.PlaceLike(ctx, j.Wants)
	if err != nil {
		return err
	}
	return toolbox.Use(ctx, j.Engine.Instances(), at, func(tools *toolbox.Toolbox) error { return tools.Create(ctx, source) })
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
