package stack

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file checks whether a remount would cut a service off from its data. A remount is a path in the container whose storage differs before (from)
// and after (to) the change. The checker describes each remount to package dataloss, which decides whether to accept it, warn or reject it.
// check_mounts_text.go turns that verdict into a message.
//
// m.from and m.to are locations. The field folder of a location is its path within its storage: a volume, a network share, or the server's file system.
// Shared storage is storage that all nodes can reach, in which each of the stack's volumes is a folder.

// mountChecker looks for data that the services would no longer see with their new mounts.
type mountChecker struct {
	facts   facts           // the change, and the stack as it is on the server
	imports []deploy.Import // the planned copies of existing data into new volumes
	files   fileReader

	findings *findings // collects the warnings
}

func (c mountChecker) checkRemounts(ctx context.Context, remounts []remount) error {
	for _, m := range remounts {
		if err := c.checkRemount(ctx, m); err != nil {
			return fmt.Errorf("service %q: %w", m.service, err)
		}
	}
	return nil
}

// checkRemount records the warnings for one remount, and returns an error if the remount must be rejected.
func (c mountChecker) checkRemount(ctx context.Context, m remount) error {
	change := dataloss.Change{
		From: m.from.kind(), To: m.to.kind(), WasReadOnly: m.from.volume.ReadOnly, Import: c.importOf(m), Target: c.facts.deployed.targetOf(m),
	}
	if m.to.inStackVolume() && change.Import == dataloss.NoImport {
		// An earlier release treated a mount source that begins with ~ as a folder of the server. It is now a volume, which would start empty.
		if err := c.facts.builder.checkTilde(m.service, m.oldApp, m.to.volume); err != nil {
			return err
		}
	}

	// Reading files needs requests to the server, so dataloss.Resolve calls these readers only when it needs their result. They tell whether the
	// old location has data, whether the new one has, and whether the old data has been copied there already. oldFile is an example of the old data.
	var oldFile string
	verdict, err := dataloss.Resolve(change, dataloss.Readers{
		Old: func() (_ dataloss.Content, err error) {
			oldFile, err = c.files.findOldData(ctx, m)
			return contentOf(oldFile, err)
		},
		New: func() (dataloss.Content, error) { return contentOf(c.files.findData(ctx, m.to)) },
		Copy: func() (dataloss.Content, error) {
			return dataloss.ContentIf(c.files.alreadyCopied(ctx, m, oldFile)), nil
		},
	})
	if err != nil {
		return err
	}

	c.recordVerdict(verdict, m)
	return c.facts.refusalOf(verdict, m, oldFile)
}

// contentOf converts the result of a search for a file into a dataloss.Content. An empty file name means that nothing was found.
func contentOf(file string, err error) (dataloss.Content, error) {
	if errors.Is(err, incus.ErrUnsupported) {
		return dataloss.Unreadable, nil
	}
	return dataloss.ContentIf(file != ""), err
}

// kind classifies the location for package dataloss.
func (l location) kind() dataloss.Kind {
	switch {
	case l.folder == "": // nothing is mounted at the path
		return dataloss.RootDisk
	case l.inSharedStorage:
		return dataloss.Shared
	case l.inStackVolume():
		return dataloss.Volume
	case l.isServerFolder():
		return dataloss.Folder
	case l.networkShare != "":
		return dataloss.Share
	}
	return dataloss.External // a volume that the user manages
}

// importOf reports whether an import (import_from) fills the new volume of m, and whether it puts the old data at the path where the service expects it.
func (c mountChecker) importOf(m remount) dataloss.Import {
	fills := func(i deploy.Import) bool { return i.Volume.Common.Name() == m.to.storageName() }
	if !m.to.inStackVolume() || !slices.ContainsFunc(c.imports, fills) {
		return dataloss.NoImport
	}

	source := c.facts.storageOf(m.to.volume).ImportFrom
	copiesOldFolder := m.from.isServerFolder() && app.PathsOverlap(source, m.from.folder)
	// The import copies source to the root of the volume, so the new mount shows the files of source/m.to.folder.
	if copiesOldFolder && path.Join(source, m.to.folder) != m.from.folder {
		return dataloss.Misplaced
	}
	return dataloss.Imported
}

// targetOf classifies the new mount of m by whether it may hold stale data. For example, if a service switches from a folder or a network share to an
// existing volume that no service mounts, that volume counts as outdated. The result dataloss.InUse only means that nothing suggests stale data, so it
// also covers a volume that doesn't exist yet.
func (d deployed) targetOf(m remount) dataloss.Target {
	staleFolder := d.volumes[m.from.storageName()].Config[keyLeftShared] // the folder in shared storage that the old volume has replaced
	stored, exists := d.findVolume(m.to.storageName())
	isPerReplicaVolume := d.volumes[stored.Name].Name == "" // d.volumes omits the per-replica volumes

	switch {
	case m.to.inSharedStorage && app.PathIsWithin(m.to.sharedPath(), staleFolder): // the service returns to that folder
		return dataloss.Outdated
	case !m.to.inStackVolume(), !exists: // no existing volume of the stack, so no old data is known
		return dataloss.InUse
	case m.from.inStackVolume() && len(stored.UsedBy) == 0: // from one volume to another that no instance uses
		return dataloss.Unused
	case m.from.inStackVolume(), isPerReplicaVolume:
		return dataloss.InUse
	case d.isUnfinishedImport(stored): // the volume has only what the import of a failed update has left
		return dataloss.Unfinished
	case !d.isMounted(stored.Name):
		return dataloss.Outdated
	}
	return dataloss.InUse
}
