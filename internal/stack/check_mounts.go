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

// This file gives package dataloss the changes of the mounts and their evidence. check_mounts_text.go words its verdicts.

// mountChecker looks for the data that the new mounts of a stack would leave behind.
type mountChecker struct {
	facts   facts
	imports []deploy.Import
	files   fileReader

	found *findings
}

func (c mountChecker) checkRemounts(ctx context.Context, remounts []remount) error {
	for _, m := range remounts {
		if err := c.checkRemount(ctx, m); err != nil {
			return fmt.Errorf("service %q: %w", m.service, err)
		}
	}
	return nil
}

func (c mountChecker) checkRemount(ctx context.Context, m remount) error {
	change := dataloss.Change{
		From: m.from.kind(), To: m.to.kind(), WasReadOnly: m.from.volume.ReadOnly, Import: c.importOf(m), Target: c.facts.deployed.targetOf(m),
	}
	if m.to.inStack() && change.Import == dataloss.NoImport {
		if err := c.facts.resolved.checkTilde(m.service, m.before, m.to.volume); err != nil {
			return err
		}
	}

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

	c.note(verdict, m)
	return c.facts.refusalOf(verdict, m, oldFile)
}

func contentOf(file string, err error) (dataloss.Content, error) {
	if errors.Is(err, incus.ErrUnsupported) {
		return dataloss.Unreadable, nil
	}
	return dataloss.ContentIf(file != ""), err
}

func (p location) kind() dataloss.Kind {
	switch {
	case p.folder == "":
		return dataloss.RootDisk
	case p.shared:
		return dataloss.Shared
	case p.inStack():
		return dataloss.Volume
	case p.onServer():
		return dataloss.Folder
	case p.share != "":
		return dataloss.Share
	}
	return dataloss.External
}

func (c mountChecker) importOf(m remount) dataloss.Import {
	fills := func(i deploy.Import) bool { return i.Volume.Common.Name() == m.to.holder() }
	if !m.to.inStack() || !slices.ContainsFunc(c.imports, fills) {
		return dataloss.NoImport
	}

	source := c.facts.storageOf(m.to.volume).From
	copiesOldFolder := m.from.onServer() && app.Overlap(source, m.from.folder)
	if copiesOldFolder && path.Join(source, m.to.folder) != m.from.folder {
		return dataloss.Misplaced
	}
	return dataloss.Imported
}

// targetOf reports whether the new mount may hold stale data. If a service goes from a folder or a share to an existing volume that no service
// mounts, that volume counts as outdated.
func (p deployed) targetOf(m remount) dataloss.Target {
	staleFolder := p.volumes[m.from.holder()].Config[keyLeftShared] // the folder in shared storage that the old volume has replaced
	have, exists := p.stored(m.to.holder())
	isOfReplica := p.volumes[have.Name].Name == ""

	switch {
	case m.to.shared && app.Within(m.to.source(), staleFolder):
		return dataloss.Outdated
	case !m.to.inStack(), !exists:
		return dataloss.InUse
	case m.from.inStack() && len(have.UsedBy) == 0:
		return dataloss.Unused
	case m.from.inStack(), isOfReplica:
		return dataloss.InUse
	case p.isUnfinished(have):
		return dataloss.Unfinished
	case !p.isMounted(have.Name):
		return dataloss.Outdated
	}
	return dataloss.InUse
}
