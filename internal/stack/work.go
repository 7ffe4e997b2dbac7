package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/major"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// Work describes what an apply must do for a Change, given the present state of the server. A plan takes only warnings and errors from it.
type Work struct {
	Deployment    deploy.Stack
	Folders       []deploy.Folder // they must not be empty at the apply
	SharedFolders []deploy.Folder // the same in shared storage
	Move          *move.Move      // nil on a standalone server
	Warnings      app.Warnings
	Held          app.Warnings // about the images that keep their build, although the registry has a newer one for their tag
	Unread        []error      // images whose configuration is unknown
	LostData      bool         // see recovery.Intent

	facts  facts
	engine *rollout.Engine
	files  *incus.Client
}

// Inspect returns the work for a change. files reads files of instances and volumes. The error is inventory.ErrRefused or inventory.ErrExists if
// the change must not be applied. The work then has the warnings that are known so far.
func (c Change) Inspect(ctx context.Context, e *rollout.Engine, files *incus.Client) (*Work, error) {
	if c.Outage != nil {
		return &Work{}, refuse("%s", c.Outage)
	}
	if c.Refusal != nil {
		return &Work{}, c.Refusal
	}

	server, err := newReader(ctx, c, e.Assuming(recordsOf(c.abandons)), files)
	if err != nil {
		return &Work{}, err
	}
	kept, held, err := server.inheritedBuilds(ctx) // first, so that the plan of -replace fails before anything is destroyed
	if err != nil {
		return &Work{Warnings: held}, err
	}
	known, err := server.readFacts(ctx, kept)
	if err != nil {
		return &Work{Warnings: held}, err
	}

	wanted := known.requests()
	found, err := check(ctx, server.engine, server.fileReader(), known, wanted)

	w := &Work{
		Deployment: wanted.deployment, Folders: found.folders, SharedFolders: found.shared, Move: found.move,
		Held: held, Unread: known.unread, LostData: c.losesData(known.deployed), facts: known, engine: server.engine, files: files,
	}
	w.Warnings.Add(slices.Concat(held, known.moved.warnings, wanted.warnings, found.warnings)...)
	return w, err
}

// Reader returns an engine that sees the server as the apply will; see rollout.Engine.Assuming.
func (w *Work) Reader() *rollout.Engine { return w.engine }

// Backup returns `backup`, with the folder in shared storage.
func (w *Work) Backup() app.Backup { return w.facts.resolved.Backup }

// Strategy returns the change's strategy.
func (w *Work) Strategy() Strategy { return w.facts.change.Strategy }

// OnRestoredData inspects the change again after a restore, because the requests depend on the tags of the restored volumes.
// withBuild gives a request the build that the backup names.
func (w *Work) OnRestoredData(ctx context.Context, e *rollout.Engine, withBuild func(plan.Request) plan.Request) (*Work, error) {
	restored := w.facts.change
	restored.isRestored = true
	restored.Services = each(restored.Services, func(s ServiceChange) ServiceChange {
		s.Want = withBuild(s.Want)
		return s
	})

	next, err := restored.Inspect(ctx, e, w.files)
	if err == nil && len(next.Unread) > 0 {
		err = fmt.Errorf("%w: %w", rollout.ErrImage, errors.Join(next.Unread...))
	}
	return next, err
}

// LowestPort returns the lowest port that a service exposes; 0 for none.
func (w *Work) LowestPort(s ServiceChange) int { return s.service.LowestPort(w.facts.images[s.Name]) }

// Upgrades returns the major upgrades of databases that the apply carries out after the restore point.
func (w *Work) Upgrades() []major.Upgrade {
	return each(w.facts.upgrades(), func(u upgrade) major.Upgrade { return u.Upgrade })
}

// AwaitsBackup reports whether a backup is about to give the stack its volumes.
func (w *Work) AwaitsBackup() bool { return w.facts.awaitsBackup() }

// ReplacementBlocker returns the part of the work that a destroy and a creation would leave out; empty for none.
func (w *Work) ReplacementBlocker() string {
	change := w.facts.change
	if change.restores() {
		return "return to restore point " + change.RestorePoint
	}
	if upgrades := w.facts.upgrades(); len(upgrades) > 0 {
		return "upgrade the database of service " + upgrades[0].service
	}
	if change.movesData() {
		return "move its data to another node"
	}
	if len(w.SharedFolders) > 0 {
		return "check that shared storage has its data"
	}
	if importsInDowntime(w.Deployment.Imports) {
		return "return to a folder whose copy fails"
	}

	for _, s := range change.Services {
		getsImage := s.before != nil && !s.Removed() && !s.keepsImage()
		if getsImage && len(w.facts.deployed.volumes) > 0 {
			return "roll back the new image of service " + s.Name
		}
		if s.before != nil && !s.Removed() && len(s.before.Listings) > 0 && s.service.Listing().Hidden {
			return "keep service " + s.Name + " hidden from Docker's socket, as long as the stack lacks " + listing.ShareLine
		}
	}
	return ""
}

// ReplacementBlocker returns what a destroy and a creation would skip, judging by the arguments alone. applied is the restore_point of the last apply.
func (a Arguments) ReplacementBlocker(running Services, applied string) string {
	if a.RestorePoint != "" && a.RestorePoint != applied {
		return "return to restore point " + a.RestorePoint
	}

	for _, s := range running.Sorted() {
		next := s.Facts.Database
		next.Version = a.Overrides[s.Name].UpgradeTo
		if s.Facts.Precedes(next) {
			return "upgrade the database of service " + s.Name
		}
	}
	return ""
}
