package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file checks and writes the marks of folders in shared storage. A mark (dataloss.Mark) identifies the data in a folder, so that an apply notices if
// the folder is empty, outdated, or belongs to another volume. Package dataloss decides what to do in each case.

// SharedVolume is a volume in shared storage that a service mounts.
type SharedVolume struct {
	Folder        string
	DockerName    string         // the volume's name in Docker
	FolderByName  string         // a different folder that DockerName would map to by default; empty if there is none
	FormerFolders []string       // the volume's earlier folders
	LastFolder    string         // the folder on which the stack has last run; empty for none
	Start         dataloss.Start // what the stack expects to find in Folder

	// Error messages use these fields to suggest a change to the configuration.
	ConfigKey   string // the volume's key in the `volumes` argument
	Service, At string // a service that mounts the volume, and the mount path

	foundMark dataloss.Mark // the mark that compareMarks found in Folder
}

// folderReader is the read-only part of toolbox.Storage.
type folderReader interface {
	Inspect(ctx context.Context, folder string, wanted dataloss.Mark) (dataloss.Found, error)
	Is(ctx context.Context, tool, folder string) (bool, error)
}

// compareMarks compares each volume's folder with what the stack expects, and returns an error for the first folder that is unsafe to start on. Otherwise
// it returns the volumes with the marks that it found.
func compareMarks(ctx context.Context, storage folderReader, volumes []SharedVolume) (checked []SharedVolume, warnings app.Warnings, err error) {
	for _, v := range volumes {
		found, err := storage.Inspect(ctx, v.Folder, v.Start.Mark)
		if err != nil {
			return nil, nil, err
		}
		v.foundMark = found.Mark
		if err := v.checkName(ctx, storage, found); err != nil {
			return nil, nil, err
		}

		switch verdict := dataloss.EvaluateStart(v.Start, found); verdict {
		case dataloss.Safe:
		case dataloss.WarnEmpty:
			warnings.Addf(app.StartsEmptyTitle, "%s has lost its data, and start_empty or backup.restore = \"none\" allows that. Remove that line. "+
				"If you have not meant this, stop the stack, and mount the storage that has the data.", v.Folder)
		case dataloss.WarnExisting:
			warnings.Addf(ExistingData, "volume %s starts on the files that were in %s. If they are not its data, stop the stack, and check that folder.",
				v.ConfigKey, v.Folder)
		default:
			return nil, nil, fmt.Errorf("%w: volume %s: %s", inventory.ErrRefused, v.ConfigKey, v.refusalMessage(verdict))
		}
		checked = append(checked, v)
	}
	return checked, warnings, nil
}

// checkName rejects a new, empty folder if there are files in the folder that the volume's Docker name would map to. That suggests that the volume had
// another key in the Compose file, and so another folder. On a new Incus cluster that uses the old storage, the stack has no history, so those files
// are the only evidence of the earlier data.
func (v SharedVolume) checkName(ctx context.Context, storage folderReader, found dataloss.Found) error {
	if v.FolderByName == "" || v.Start.WasUsed || v.Start.MayBeEmpty || found.Content != dataloss.Empty {
		return nil
	}
	if empty, err := storage.Is(ctx, launcher.Empty, v.FolderByName); empty || err != nil { // Is runs the named test on the folder
		return err
	}
	return fmt.Errorf("%w: volume %s would start empty, but its name stands for %s, which has files. Rename that folder to %s. "+
		"To start without them, set %s", inventory.ErrRefused, v.ConfigKey, v.FolderByName, v.Folder, v.startEmptyLine())
}

// startEmptyLine returns the line of configuration that allows the volume to start empty.
func (v SharedVolume) startEmptyLine() string {
	return fmt.Sprintf("overrides = { %q = { start_empty = [%q] } }", v.Service, v.At)
}

// ExistingData is the title of the warning for dataloss.WarnExisting.
const ExistingData = "Existing data is used"

// refusalMessage explains why the stack can't start on the folder, and what the user can do about it.
func (v SharedVolume) refusalMessage(refusal dataloss.Verdict) string {
	accept := fmt.Sprintf("To use the folder as it is, set volumes = { %q = { accept_data = %q } }", v.ConfigKey, v.foundMark)
	if v.LastFolder != "" && v.LastFolder != v.Folder && refusal != dataloss.RefuseOutdated { // as after a rename
		return fmt.Sprintf("its data is in %s, but the stack now uses %s, which doesn't have that data. Move anything in the latter aside, "+
			"and move or copy the data there, with its hidden entries", v.LastFolder, v.Folder)
	}
	switch refusal {
	case dataloss.RefuseForeign:
		return fmt.Sprintf("%s has the mark of another volume, perhaps of a stack with this name on another cluster. "+
			"Mount the right storage, or give this stack another name or export. %s", v.Folder, accept)
	case dataloss.RefuseOutdated:
		return fmt.Sprintf("%s has earlier data, which the stack has since left. To go on with the later data, move that folder aside, "+
			"and copy the later one there, with its hidden entries. %s", v.Folder, accept)
	case dataloss.RefuseUnmarked:
		return fmt.Sprintf("%s has files, but has lost the mark of this stack. Check that the storage has mounted the right disk. %s", v.Folder, accept)
	default:
		return fmt.Sprintf("the stack has had data in %s, which is missing or empty. Mount the storage that has it, or the disk of that storage. "+
			"To start without the data, set %s", v.Folder, v.startEmptyLine())
	}
}

// needsMark reports whether the stack has yet to mark the folder, or has found a different mark there than it expected.
func (v SharedVolume) needsMark() bool { return !v.Start.WasMarked || v.foundMark != v.Start.Mark }

// MarkShared writes the marks of the folders that the services now run on. It returns the folders that have their mark, for the stack's history, from
// which the next apply learns what to expect. checked is the result of ProvideShared. A folder that can't be read is skipped.
//
// MarkShared must be called after the rollout, because a mark is an entry in the folder, and some programs only initialize a completely empty folder.
func (s Stack) MarkShared(ctx context.Context, e *rollout.Engine, checked []SharedVolume) (folders []plan.SharedFolder, err error) {
	for _, v := range checked {
		if !v.needsMark() {
			folders = append(folders, v.historyEntry(v.Start.Mark))
		}
	}

	toMark := slices.DeleteFunc(slices.Clone(checked), func(v SharedVolume) bool { return !v.needsMark() })
	if len(toMark) == 0 {
		return folders, nil
	}

	err = s.withSharedStorage(ctx, e, s.Shared.Nodes[0], func(storage toolbox.Storage) (failed error) { // all nodes see the same files
		for _, v := range toMark {
			found, err := storage.Inspect(ctx, v.Folder, v.Start.Mark) // read again, because a restore may have changed the marks
			if err != nil || found.Content == dataloss.Unreadable {
				failed = errors.Join(failed, err)
				continue
			}

			mark := v.Start.Mark.Next(found.Mark) // a newer mark, which makes all other copies of the volume outdated
			if err := storage.Mark(ctx, v.Folder, mark); err != nil {
				failed = errors.Join(failed, err)
				continue
			}
			folders = append(folders, v.historyEntry(mark))
		}
		return failed
	})
	return folders, err
}

// historyEntry returns the record of the folder for the stack's history.
func (v SharedVolume) historyEntry(mark dataloss.Mark) plan.SharedFolder {
	return plan.SharedFolder{Path: v.Folder, Mark: mark.String(), DockerName: v.DockerName, EarlierPaths: v.FormerFolders}
}
