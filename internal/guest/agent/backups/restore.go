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

// A restore takes no lock of restic, so that a repository may be full or read-only. It can be repeated: restic 0.17 and later compare the files
// that exist, and download only the parts that differ.

// restoring is one command that restores from a backup.
type restoring struct {
	*Process
	id, owner string
	damaged   []string // paths in the backup
	omitted   []omission
}

// restoreWith calls do, prints the metadata that it has left out, and reports the damage that it has met. Only one restore at a time has a target.
func (p *Process) restoreWith(ctx context.Context, id, owner, target string, output io.Writer, do func(*restoring) error) error {
	r := &restoring{Process: p, id: id, owner: owner}
	p.wait = nightlyWait
	record := path.Join(stateFolder, target)
	return p.whileLocked(ctx, record+".lock", Exclusive, func() error {
		return p.whileLocked(ctx, packsFile, Shared, func() error {
			return p.WithRepository(ctx, func() error {
				if err := do(r); err != nil {
					return err
				}
				if err := r.reportOmissions(output, record+".omitted"); err != nil {
					return err
				}
				return r.reportDamage(ctx, record+".damaged")
			})
		})
	})
}

// maxPasses limits how often one restore goes through its files.
const maxPasses = 8

// restore restores the paths of the backup that match some patterns.
//
// restic 0.18 gives up the extended attributes of a file at the first one that it can't set. So each further pass leaves out one more of these,
// and sets those behind it, such as the ACL behind Samba's security.NTACL.
func (r *restoring) restore(ctx context.Context, target string, patterns []string) error {
	arguments := []string{"restore", r.id + ":" + path.Join(backup.SourceFolder, r.owner), "--quiet", "--json", "--no-lock", "--sparse", "--target", target}
	for _, pattern := range patterns {
		arguments = append(arguments, "--include", pattern)
	}
	omitted, err := r.pass(ctx, arguments)

	arguments = append(arguments, "--overwrite", "if-changed") // it reads no file again
	for range maxPasses - 1 {
		attribute := obstacleIn(omitted)
		if err != nil || attribute == "" {
			break
		}
		arguments = append(arguments, "--exclude-xattr", literal(attribute))
		omitted, err = r.pass(ctx, arguments)
	}
	if errors.Is(err, errOldRestic) {
		return nil
	}
	return err
}

// pass runs restic once, and returns the metadata that it has left out.
func (r *restoring) pass(ctx context.Context, arguments []string) ([]omission, error) {
	_, err := r.restic(ctx, arguments...)
	failed := (*resticError)(nil)
	if !errors.As(err, &failed) || !failed.gaveAllItCan() {
		return nil, err
	}
	r.damaged = append(r.damaged, failed.damage()...)
	r.omitted = append(r.omitted, failed.omitted...)
	return failed.omitted, nil
}

func (r *restoring) reportOmissions(output io.Writer, file string) error {
	if len(r.omitted) == 0 {
		return nil
	}
	var lines []string
	for _, o := range r.omitted {
		lines = append(lines, o.String())
	}
	text, err := r.excerpt(lines, file)
	if err != nil {
		return err
	}
	_, err = io.WriteString(output, text)
	return err
}

// reportDamage returns a backup.DamageError if there is damage.
func (r *restoring) reportDamage(ctx context.Context, file string) error {
	if len(r.damaged) == 0 {
		return nil
	}
	if _, err := r.restic(ctx, "cat", "config", "--no-lock"); err != nil { // a repository that has gone away also lacks its packs
		return err
	}
	text, err := r.excerpt(r.damaged, file)
	if err != nil {
		return err
	}
	return backup.DamageError(text)
}

const shownFiles = 20

// excerpt writes a list about paths to a file, and returns its beginning.
func (r *restoring) excerpt(lines []string, file string) (string, error) {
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

// fill restores folders of a backup into the volumes that are mounted below target.
func (p *Process) fill(ctx context.Context, id, owner, target string, folders []string, output io.Writer) error {
	return p.restoreWith(ctx, id, owner, target, output, func(r *restoring) error {
		var patterns []string
		for _, folder := range folders {
			if err := p.Machine.CheckMounted(path.Join(target, folder)); err != nil {
				return err
			}
			_ = p.Machine.Remove(path.Join(target, folder, "lost+found")) // of a new file system
			patterns = append(patterns, "/"+folder)
		}
		if err := r.restore(ctx, target, patterns); err != nil {
			return err
		}
		for _, folder := range folders { // the volume counts as complete from now on, also after a power cut
			if err := p.Machine.Sync(path.Join(target, folder)); err != nil {
				return err
			}
		}
		return nil
	})
}
