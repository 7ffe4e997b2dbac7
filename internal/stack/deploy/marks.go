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

// This file compares and writes the marks of the folders in shared storage. Package dataloss judges them.

// SharedVolume is a volume in shared storage that a service mounts.
type SharedVolume struct {
	Folder string
	Named  string   // in Docker
	ByName string   // another folder that its name stands for; empty for none
	Left   []string // see plan.SharedFolder
	Start  dataloss.Start

	// These are for the lines that a refusal proposes.
	Written     string // its key in the argument volumes
	Service, At string // one of its mounts

	found dataloss.Mark
}

// folderReader is the part of toolbox.Storage that only reads.
type folderReader interface {
	Inspect(ctx context.Context, folder string, wanted dataloss.Mark) (dataloss.Found, error)
	Is(ctx context.Context, tool, folder string) (bool, error)
}

func compareMarks(ctx context.Context, in folderReader, volumes []SharedVolume) (checked []SharedVolume, warnings app.Warnings, err error) {
	for _, v := range volumes {
		found, err := in.Inspect(ctx, v.Folder, v.Start.Mark)
		if err != nil {
			return nil, nil, err
		}
		v.found = found.Mark
		if err := v.checkName(ctx, in, found); err != nil {
			return nil, nil, err
		}

		switch verdict := dataloss.EvaluateStart(v.Start, found); verdict {
		case dataloss.Safe:
		case dataloss.WarnEmpty:
			warnings.Addf("Volume starts empty", "%s has lost its data, and start_empty or backup.restore = \"none\" allows that. Remove that line. "+
				"If you have not meant this, stop the stack, and mount the storage that has the data.", v.Folder)
		case dataloss.WarnExisting:
			warnings.Addf(ExistingData, "volume %s starts on the files that were in %s. If they are not its data, stop the stack, and check that folder.",
				v.Written, v.Folder)
		default:
			return nil, nil, fmt.Errorf("%w: volume %s: %s", inventory.ErrRefused, v.Written, v.problem(verdict))
		}
		checked = append(checked, v)
	}
	return checked, warnings, nil
}

// checkName refuses a new, empty folder if the volume has had another key. A new cluster on the old storage has no other way to know.
func (v SharedVolume) checkName(ctx context.Context, in folderReader, found dataloss.Found) error {
	if v.ByName == "" || v.Start.WasUsed || v.Start.MayBeEmpty || found.Content != dataloss.Empty {
		return nil
	}
	if empty, err := in.Is(ctx, launcher.Empty, v.ByName); empty || err != nil {
		return err
	}
	return fmt.Errorf("%w: volume %s would start empty, but its name stands for %s, which has files. Rename that folder to %s. "+
		"To start without them, set %s", inventory.ErrRefused, v.Written, v.ByName, v.Folder, v.startEmptyLine())
}

func (v SharedVolume) startEmptyLine() string {
	return fmt.Sprintf("overrides = { %q = { start_empty = [%q] } }", v.Service, v.At)
}

// ExistingData is the title of the warning for dataloss.WarnExisting.
const ExistingData = "Existing data is used"

func (v SharedVolume) problem(refusal dataloss.Verdict) string {
	accept := fmt.Sprintf("To use the folder as it is, set volumes = { %q = { accept_data = %q } }", v.Written, v.found)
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

func (v SharedVolume) needsMark() bool { return !v.Start.WasMarked || v.found != v.Start.Mark }

// MarkShared marks the folders on which the services now run, and returns them for the history. It follows the rollout, because some programs
// set up only a folder that has no entry at all. checked is from ProvideShared.
func (s Stack) MarkShared(ctx context.Context, e *rollout.Engine, checked []SharedVolume) (folders []plan.SharedFolder, err error) {
	for _, v := range checked {
		if !v.needsMark() {
			folders = append(folders, v.record(v.Start.Mark))
		}
	}
	due := slices.DeleteFunc(slices.Clone(checked), func(v SharedVolume) bool { return !v.needsMark() })
	if len(due) == 0 {
		return folders, nil
	}

	err = s.inShared(ctx, e, s.Shared.Nodes[0], func(in toolbox.Storage) (failed error) {
		for _, v := range due {
			found, err := in.Inspect(ctx, v.Folder, v.Start.Mark) // a restore may have brought marks
			if err != nil || found.Content == dataloss.Unreadable {
				failed = errors.Join(failed, err)
				continue
			}

			mark := v.Start.Mark.Next(found.Mark)
			if err := in.Mark(ctx, v.Folder, mark); err != nil {
				failed = errors.Join(failed, err)
				continue
			}
			folders = append(folders, v.record(mark))
		}
		return failed
	})
	return folders, err
}

func (v SharedVolume) record(mark dataloss.Mark) plan.SharedFolder {
	return plan.SharedFolder{Path: v.Folder, Mark: mark.String(), Named: v.Named, Left: v.Left}
}
