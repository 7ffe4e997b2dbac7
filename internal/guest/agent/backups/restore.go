package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file runs `restic restore`, and reports the files that were damaged in the repository or whose metadata could not be restored.
//
// A restore takes no restic lock, so that it also works if the repository is full or read-only. A restore can be repeated: restic 0.17 and later
// compare the existing files, and download only the parts that differ.

// restoreJob holds the state of one command that restores from a backup.
type restoreJob struct {
	*Process
	id, owner    string     // the backup's ID, and the name of its stack or App
	damagedPaths []string   // paths in the backup whose data is damaged
	omitted      []omission // metadata that could not be restored
}

// withRestoreJob calls do with the repository available. Afterwards it prints the metadata that could not be restored, and returns a
// backup.DamageError if any files were damaged. It holds two of the agent's own file locks, which are not restic locks: one keeps the agent from
// pruning meanwhile, and the other makes restores into the same target run one at a time.
func (p *Process) withRestoreJob(ctx context.Context, id, owner, target string, output io.Writer, do func(*restoreJob) error) error {
	r := &restoreJob{Process: p, id: id, owner: owner}
	p.maxWait = longWait
	statePath := path.Join(stateFolder, target) // the prefix for the target's lock file and lists
	return p.whileLocked(ctx, statePath+".lock", Exclusive, func() error {
		return p.whileLocked(ctx, pruneLockFile, Shared, func() error {
			return p.WithRepository(ctx, func() error {
				if err := do(r); err != nil {
					return err
				}
				if err := r.reportOmissions(output, statePath+".omitted"); err != nil {
					return err
				}
				return r.reportDamage(ctx, statePath+".damaged")
			})
		})
	})
}

// maxPasses is the maximum number of times that restore runs restic.
const maxPasses = 8

// restore restores the paths of the backup that match patterns into the folder target.
//
// restic 0.18 skips the remaining extended attributes of a file as soon as it fails to set one. So restore runs restic repeatedly, and each pass
// excludes one more failing attribute. That restores the attributes that come after it, such as the ACL after Samba's security.NTACL.
func (r *restoreJob) restore(ctx context.Context, target string, patterns []string) error {
	arguments := []string{"restore", r.id + ":" + path.Join(backup.SourceFolder, r.owner), "--quiet", "--json", "--no-lock", "--sparse", "--target", target}
	for _, pattern := range patterns {
		arguments = append(arguments, "--include", pattern)
	}
	omitted, err := r.runPass(ctx, arguments)

	arguments = append(arguments, "--overwrite", "if-changed") // later passes don't need to read the files' contents again
	for range maxPasses - 1 {
		attribute := nextExcludedAttribute(omitted)
		if err != nil || attribute == "" {
			break
		}
		arguments = append(arguments, "--exclude-xattr", escapePattern(attribute))
		omitted, err = r.runPass(ctx, arguments)
	}
	if errors.Is(err, errOldRestic) { // restic 0.17 can't exclude attributes, so the first pass has to do
		return nil
	}
	return err
}

// runPass runs restic once, and returns the metadata that it could not restore. Damaged files and rejected metadata are recorded in r, and are not
// errors.
func (r *restoreJob) runPass(ctx context.Context, arguments []string) ([]omission, error) {
	_, err := r.restic(ctx, arguments...)
	failed := (*resticError)(nil)
	if !errors.As(err, &failed) || !failed.restoredAllPossible() {
		return nil, err
	}
	r.damagedPaths = append(r.damagedPaths, failed.damagedFiles()...)
	r.omitted = append(r.omitted, failed.omitted...)
	return failed.omitted, nil
}

// reportOmissions prints the first entries of r.omitted to output, and writes the full list to file.
func (r *restoreJob) reportOmissions(output io.Writer, file string) error {
	if len(r.omitted) == 0 {
		return nil
	}
	var lines []string
	for _, o := range r.omitted {
		lines = append(lines, o.String())
	}
	text, err := r.saveAndSummarize(lines, file)
	if err != nil {
		return err
	}
	_, err = io.WriteString(output, text)
	return err
}

// reportDamage returns a backup.DamageError if any files were damaged, and writes their full list to file.
func (r *restoreJob) reportDamage(ctx context.Context, file string) error {
	if len(r.damagedPaths) == 0 {
		return nil
	}

	// A repository that has disappeared causes the same errors as damaged data, so check that it is still there.
	if _, err := r.restic(ctx, "cat", "config", "--no-lock"); err != nil {
		return err
	}
	text, err := r.saveAndSummarize(r.damagedPaths, file)
	if err != nil {
		return err
	}
	return backup.DamageError(text)
}

const shownFiles = 20

// saveAndSummarize writes the sorted lines to file, and returns the first shownFiles of them as a list for the user. Each line starts with a path.
func (r *restoreJob) saveAndSummarize(lines []string, file string) (string, error) {
	lines = slices.Compact(slices.Sorted(slices.Values(lines)))
	if err := r.Machine.Write(file, []byte(strings.Join(lines, "\n")+"\n")); err != nil {
		return "", err
	}

	var text strings.Builder
	for _, line := range lines[:min(len(lines), shownFiles)] {
		fmt.Fprintf(&text, "- %s\n", strings.TrimPrefix(line, "/"))
	}
	if more := len(lines) - shownFiles; more > 0 {
		fmt.Fprintf(&text, "- %d more, which `incus exec --project %s %s -- cat %s` lists\n", more, r.Settings.Project, r.Settings.Instance, file)
	}
	return text.String(), nil
}

// fillVolumes restores the given folders of a backup into volumes. The provider has mounted each volume below target, under the name of its folder.
func (p *Process) fillVolumes(ctx context.Context, id, owner, target string, folders []string, output io.Writer) error {
	return p.withRestoreJob(ctx, id, owner, target, output, func(r *restoreJob) error {
		var patterns []string
		for _, folder := range folders {
			if err := p.Machine.CheckMounted(path.Join(target, folder)); err != nil {
				return err
			}
			_ = p.Machine.Remove(path.Join(target, folder, "lost+found")) // a new file system may have this folder
			patterns = append(patterns, "/"+folder)
		}
		if err := r.restore(ctx, target, patterns); err != nil {
			return err
		}

		// Once fillVolumes returns, the volumes count as complete, so their data must survive a power cut.
		for _, folder := range folders {
			if err := p.Machine.Sync(path.Join(target, folder)); err != nil {
				return err
			}
		}
		return nil
	})
}
