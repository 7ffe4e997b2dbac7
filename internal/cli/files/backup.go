package files

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file reads files from a single backup, as the source of a copy.

// Backup is one backup of a stack, an App or an instance.
type Backup struct {
	backup.Snapshot
	Manifest backup.Manifest

	backups Backups
	layouts []backup.Layout // see Subject.layoutsIn
}

// layoutOf returns the first layout by which the backup covers a path, or an error that lists what it does cover.
func (b Backup) layoutOf(name string) (backup.Layout, error) {
	for _, l := range b.layouts {
		if b.Manifest.StoredPath(l, name) != "" {
			return l, nil
		}
	}

	cause := fmt.Sprintf("%s is in no volume and no folder of backup %s", Quote(name), b.ID)
	var covered []string
	for _, l := range append(slices.Clone(b.Manifest.KnownLayouts()), b.Manifest.Contents()) {
		if b.Manifest.StoredPath(l, name) != "" {
			cause = fmt.Sprintf("name the service or the replica that had %s at backup %s", Quote(name), b.ID)
		}
		for _, m := range l.Mounts {
			if operand := path.Join(b.Owner, l.Service) + ":" + m.Path; b.Manifest.StoredPath(l, m.Path) != "" && !slices.Contains(covered, operand) {
				covered = append(covered, operand)
			}
		}
	}
	if len(b.layouts) == 0 {
		cause = fmt.Sprintf("%s has no such service or replica, and had none at backup %s", b.Owner, b.ID)
	}
	return backup.Layout{}, fmt.Errorf("%s. That backup has: %s", cause, strings.Join(covered, ", "))
}

// stat returns the node of a path of the instance. It follows no symbolic link.
func (b Backup) stat(ctx context.Context, l backup.Layout, name string) (node, error) {
	stored := b.Manifest.StoredPath(l, name)
	if stored == "" {
		return node{}, fs.ErrNotExist
	}
	return b.backups.repository.stat(ctx, b.ID, path.Join(b.backups.folder(), stored))
}

// lookUp is like stat, but follows the symbolic links above the path, and also the path itself if it namesFolder. It returns the resolved path.
func (b Backup) lookUp(ctx context.Context, l backup.Layout, written string) (string, node, error) {
	name, wantsFolder := path.Clean(written), namesFolder(written)
	n, err := b.stat(ctx, l, name)
	if needsLink := errors.Is(err, errNotFolder) || (wantsFolder && n.LinkTarget != ""); !needsLink {
		return name, n, err
	}

	targetOf := func(name string) string {
		n, _ := b.stat(ctx, l, name) // a path that can't be read counts as no link
		return n.LinkTarget
	}
	if wantsFolder {
		name = incus.ResolveLinks(name, targetOf)
	} else {
		name = path.Join(incus.ResolveLinks(path.Dir(name), targetOf), path.Base(name))
	}
	n, err = b.stat(ctx, l, name)
	return name, n, err
}

// namesFolder reports whether the end of a path says that the user means a folder, even if the path is a link to one.
func namesFolder(written string) bool {
	return strings.HasSuffix(written, "/") || strings.HasSuffix(written, "/.")
}

func isMissing(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, errNotFolder) }

// Source returns a path in the backup as a source for Copy. A symbolic link is copied as a link, so that a deleted link can be put back.
func (b Backup) Source(ctx context.Context, written string) (Source, error) {
	l, err := b.layoutOf(path.Clean(written))
	if err != nil {
		return Source{}, err
	}

	name, top, err := b.lookUp(ctx, l, written)
	switch {
	case isMissing(err) && b.Manifest.StoredPath(l, name) == "":
		return Source{}, fmt.Errorf("a link leads from %s to %s, which is in no volume and no folder of backup %s", Quote(written), Quote(name), b.ID)
	case isMissing(err):
		return Source{}, fmt.Errorf("%s does not exist in backup %s. %s", Quote(name), b.ID, b.backups.suggestBackup(ctx, l, name))
	case err != nil:
		return Source{}, fmt.Errorf("could not read %s in backup %s: %w", Quote(name), b.ID, err)
	}
	return Source{name: written, LinkTarget: top.LinkTarget, walk: func(visit func(entry) error) error { return b.walk(ctx, l, name, top, visit) }}, nil
}

// walk calls visit for the node top of the path name, and then for everything below it, including the other mounts.
func (b Backup) walk(ctx context.Context, l backup.Layout, name string, top node, visit func(entry) error) error {
	e := entry{name: ".", mode: top.Mode, modified: top.Mtime, size: top.Size, linkTarget: top.LinkTarget, backupOwner: &top.Owner}
	if top.Mode.IsRegular() {
		return b.backups.repository.dump(ctx, b.ID, top.Path, func(content io.Reader) error {
			e.content = content
			return visit(e)
		})
	}
	if err := visit(e); err != nil || !top.Mode.IsDir() {
		return err
	}

	mounts := mountsBelow(l, name)
	err := b.walkFolder(ctx, top.Path, func(e entry) error {
		if slices.ContainsFunc(mounts, func(m backup.DataMount) bool { return app.PathIsWithin(path.Join(name, e.name), m.Path) }) {
			return nil // the service has never seen what a mount hides
		}
		return visit(e)
	})

	for _, m := range mounts {
		if err == nil {
			err = b.walkMount(ctx, l, m, func(e entry) error {
				e.name = path.Join(strings.TrimPrefix(m.Path, strings.TrimSuffix(name, "/")+"/"), e.name)
				return visit(e)
			})
		}
	}
	return err
}

// mountsBelow returns the outermost of the mounts inside a folder.
func mountsBelow(l backup.Layout, folder string) (all []backup.DataMount) {
	for _, m := range l.Mounts {
		isInner := slices.ContainsFunc(all, func(outer backup.DataMount) bool { return app.PathIsWithin(m.Path, outer.Path) })
		if m.Path != folder && app.PathIsWithin(m.Path, folder) && !isInner {
			all = append(all, m)
		}
	}
	return all
}

// walkMount is walk for a mount inside the copied folder. It leaves out the mounts that a copy can't replace.
func (b Backup) walkMount(ctx context.Context, l backup.Layout, m backup.DataMount, visit func(entry) error) error {
	top, err := b.stat(ctx, l, m.Path)
	switch {
	case isMissing(err):
		return visit(entry{name: ".", whyLeftOut: "is a mount that this backup lacks"})
	case err != nil:
		return err
	case m.ReadOnly, !top.Mode.IsDir():
		return visit(entry{name: ".", whyLeftOut: "is mounted read-only or as a single file. Copy it separately if you need it"})
	}
	return b.walk(ctx, l, m.Path, top, visit)
}

// walkFolder calls visit for everything below a folder of the repository.
//
// The archive of `restic dump` 0.18 can't be trusted alone. It has an empty file for a pipe or a device in the folder itself, and nothing for one further
// down. It also ends as if it were complete at a folder that is damaged in the repository. So the archive is compared with a listing.
func (b Backup) walkFolder(ctx context.Context, folder string, visit func(entry) error) error {
	var special []node
	missing := 0
	err := b.backups.repository.listAll(ctx, b.ID, folder, func(n node) {
		if isSpecial(n.Mode) {
			special = append(special, n)
		} else {
			missing++
		}
	})
	if err != nil {
		return fmt.Errorf("could not list the folder in backup %s. Try the folders in it one by one, or another backup: %w", b.ID, err)
	}

	// With SNAPSHOT:FOLDER, the names in the archive are relative to that folder.
	err = b.backups.repository.dump(ctx, b.ID+":"+folder, "/", func(archive io.Reader) error {
		return walkArchive(archive, func(e entry) error {
			if e.mode.IsRegular() && e.size == 0 && slices.ContainsFunc(special, func(n node) bool { return n.Path == asInJSON(e.name) }) {
				return nil
			}
			missing--
			return visit(e)
		})
	})
	if err == nil && missing > 0 {
		return fmt.Errorf("the copy lacks %d files, because backup %s is damaged. Try another backup", missing, b.ID)
	}

	for _, n := range special {
		if err == nil {
			err = visit(entry{name: n.Path, mode: n.Mode})
		}
	}
	return err
}

// walkArchive calls visit for each entry of a tar archive.
func walkArchive(stream io.Reader, visit func(entry) error) error {
	for archive := tar.NewReader(stream); ; {
		h, err := archive.Next()
		if err == io.EOF { // not errors.Is, because the error of a lost connection may wrap io.EOF
			return nil
		}
		if err != nil {
			return fmt.Errorf("the copy lacks files: %w", err)
		}

		e := entry{name: path.Clean(h.Name), mode: h.FileInfo().Mode(), modified: h.ModTime, size: h.Size, content: archive, linkTarget: h.Linkname}
		e.backupOwner = &Owner{h.Uid, h.Gid}
		if err := visit(e); err != nil {
			return err
		}
	}
}
