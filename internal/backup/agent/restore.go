package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
)

// A restore takes no lock of restic, so that a repository may be full or read-only. It can be repeated: restic 0.17 and later compare the files
// that exist, and download only the parts that differ.

// DownloadPrefix begins the name of the folder that has the files of an unfinished backup.Transfer.
const DownloadPrefix = ".homelab-ops-restore-"

// restoring is one command that restores from a backup.
type restoring struct {
	*Process
	id, owner string
	damaged   []string // paths in the backup
}

// restoreWith calls do, and then reports the damage that it has met. Only one restore at a time has a target.
func (p *Process) restoreWith(ctx context.Context, id, owner, target string, do func(*restoring) error) error {
	r := &restoring{Process: p, id: id, owner: owner}
	p.wait = nightlyWait
	record := path.Join(stateFolder, target)
	return p.whileLocked(ctx, record+".lock", Exclusive, func() error {
		return p.whileLocked(ctx, packsFile, Shared, func() error {
			return p.WithRepository(ctx, func() error {
				if err := do(r); err != nil {
					return err
				}
				return r.reportDamage(ctx, record+".damaged")
			})
		})
	})
}

// restore restores the paths of the backup that match some patterns.
func (r *restoring) restore(ctx context.Context, target string, patterns []string) error {
	arguments := []string{"restore", r.id + ":" + path.Join(backup.SourceFolder, r.owner), "--quiet", "--json", "--no-lock", "--sparse", "--target", target}
	for _, pattern := range patterns {
		arguments = append(arguments, "--include", pattern)
	}
	_, err := r.restic(ctx, arguments...)
	if failed := (*resticError)(nil); errors.As(err, &failed) && len(failed.damage()) > 0 {
		r.damaged = append(r.damaged, failed.damage()...)
		return nil
	}
	return err
}

const shownFiles = 20

// reportDamage returns a backup.DamageError if there is damage, and writes the whole list to a file.
func (r *restoring) reportDamage(ctx context.Context, list string) error {
	if len(r.damaged) == 0 {
		return nil
	}
	if _, err := r.restic(ctx, "cat", "config", "--no-lock"); err != nil { // a repository that has gone away also lacks its packs
		return err
	}
	slices.Sort(r.damaged)
	if err := r.Machine.Write(list, []byte(strings.Join(r.damaged, "\n")+"\n")); err != nil {
		return err
	}
	var text strings.Builder
	for _, file := range r.damaged[:min(len(r.damaged), shownFiles)] {
		fmt.Fprintf(&text, "- %s\n", strings.TrimPrefix(file, "/"))
	}
	if more := len(r.damaged) - shownFiles; more > 0 {
		fmt.Fprintf(&text, "- %d more, which `incus exec --project %s %s -- cat %s` lists\n", more, r.Settings.Project, r.Settings.Instance, list)
	}
	return backup.DamageError(text.String())
}

// fill restores folders of a backup into the volumes that are mounted below target.
func (p *Process) fill(ctx context.Context, id, owner, target string, folders []string) error {
	return p.restoreWith(ctx, id, owner, target, func(r *restoring) error {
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

// transferring is a backup.Transfer with the file systems of its target.
type transferring struct {
	*Process
	backup.Transfer
	target string
	parts  []string // the mount points, relative to the target; each after its parent
}

// transfer runs one of the commands for a backup.Transfer.
func (p *Process) transfer(ctx context.Context, command, text string, output io.Writer) error {
	t := &transferring{Process: p}
	if err := json.Unmarshal([]byte(text), &t.Transfer); err != nil {
		return err
	}
	if err := p.Machine.CheckMounted(t.Mount); err != nil {
		return err
	}
	t.target = path.Join(t.Mount, t.Below)
	mounts, err := p.Machine.Mounts(t.target)
	if err != nil {
		return err
	}
	t.parts = slices.Sorted(maps.Keys(mounts))
	switch command {
	case "fetch":
		return p.restoreWith(ctx, t.ID, t.From, t.Mount, func(r *restoring) error { return t.fetch(ctx, r) })
	case "publish":
		return t.publish()
	}
	hasFiles, err := p.Machine.HasFiles(ctx, t.target)
	if err != nil {
		return err
	}
	return json.NewEncoder(output).Encode(!hasFiles || p.Machine.Exists(t.download("/")))
}

func (t *transferring) download(part string) string {
	return path.Join(t.target, part, DownloadPrefix+t.Owner)
}

func (t *transferring) fetch(ctx context.Context, r *restoring) error {
	for _, part := range t.parts {
		patterns := []string{literal(path.Join("/", t.Folder, part))}
		for _, other := range t.parts {
			if other != part && app.Within(other, part) {
				patterns = append(patterns, "!"+literal(path.Join("/", t.Folder, other)))
			}
		}
		if err := t.Machine.MakeFolder(t.download(part)); err != nil {
			return err
		}
		if err := r.restore(ctx, path.Join(t.download(part), t.ID), patterns); err != nil {
			return err
		}
		if err := t.Machine.Sync(t.download(part)); err != nil {
			return err
		}
	}
	return nil
}

// publish ends with the top folder, whose download shows that the transfer is unfinished.
func (t *transferring) publish() error {
	for _, part := range slices.Backward(t.parts) {
		place := path.Join(t.target, part)
		if err := t.Machine.Merge(path.Join(t.download(part), t.ID, t.Folder, part), place); err != nil {
			return err
		}
		if err := t.Machine.RemoveAll(t.download(part)); err != nil {
			return err
		}
		if err := t.Machine.Sync(place); err != nil {
			return err
		}
	}
	return nil
}
