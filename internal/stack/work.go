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

// Work describes what an apply must do for a Change, given the current state of the server. A plan only uses its warnings and errors.
type Work struct {
	Deployment    deploy.Stack
	Folders       []deploy.Folder // server folders in which the apply must find files
	SharedFolders []deploy.Folder // like Folders, in shared storage
	Move          *move.Move      // moves the stack's data between nodes if needed; nil on a standalone server
	Warnings      app.Warnings
	HeldWarnings  app.Warnings // warnings about images that keep their build, although their tag has a newer one
	ImageErrors   []error      // one error for each image whose metadata could not be read
	LostData      bool         // volumes were lost together with a node

	facts      facts
	engine     *rollout.Engine
	fileClient *incus.Client
}

// Inspect checks the change against the server, and returns the work that an apply must do. files is the client for reading files from instances and
// volumes.
//
// If the change must not be applied, the error is inventory.ErrRefused or inventory.ErrExists. Even with an error, the returned Work is not nil and
// holds the warnings collected so far.
func (c Change) Inspect(ctx context.Context, e *rollout.Engine, files *incus.Client) (*Work, error) {
	if c.Outage != nil {
		return &Work{}, refuse("%s", c.Outage)
	}
	if c.Refusal != nil {
		return &Work{}, c.Refusal
	}

	// Read the server as if the instances that the change abandons on offline nodes were already gone.
	r, err := newReader(ctx, c, e.AsIfAbandoned(recordsOf(c.copiesToAbandon)), files)
	if err != nil {
		return &Work{}, err
	}
	// A service that starts on existing data may have to keep the build that last ran on that data. This is decided first, so that a plan with -replace
	// fails before anything is destroyed.
	inheritedDigests, heldWarnings, err := r.inheritedBuilds(ctx)
	if err != nil {
		return &Work{Warnings: heldWarnings}, err
	}
	serverFacts, err := r.readFacts(ctx, inheritedDigests)
	if err != nil {
		return &Work{Warnings: heldWarnings}, err
	}

	wanted := serverFacts.requests()
	found, err := check(ctx, r.engine, r.fileReader(), serverFacts, wanted)

	w := &Work{
		Deployment: wanted.deployment, Folders: found.foldersToVerify, SharedFolders: found.sharedFoldersToVerify, Move: found.move,
		HeldWarnings: heldWarnings, ImageErrors: serverFacts.imageErrors, LostData: c.losesData(serverFacts.deployed),
		facts: serverFacts, engine: r.engine, fileClient: files,
	}
	w.Warnings.Add(slices.Concat(heldWarnings, serverFacts.movedFiles.warnings, wanted.warnings, found.warnings)...)
	return w, err
}

// Reader returns an engine for reading the server as the apply will see it, without the instances on offline nodes that the change abandons.
func (w *Work) Reader() *rollout.Engine { return w.engine }

// Backup returns the stack's backup settings, extended by its folder in shared storage.
func (w *Work) Backup() app.Backup { return w.facts.builder.Backup }

// Strategy returns the change's strategy.
func (w *Work) Strategy() Strategy { return w.facts.change.Strategy }

// OnRestoredData inspects the change again after the volumes were restored from a backup, because the requests depend on the tags of those volumes.
// withBuild sets the image build from the backup in a request.
func (w *Work) OnRestoredData(ctx context.Context, e *rollout.Engine, withBuild func(plan.Request) plan.Request) (*Work, error) {
	restored := w.facts.change
	restored.isRestoredFromBackup = true
	restored.Services = mapSlice(restored.Services, func(s ServiceChange) ServiceChange {
		s.Want = withBuild(s.Want)
		return s
	})

	next, err := restored.Inspect(ctx, e, w.fileClient)
	if err == nil && len(next.ImageErrors) > 0 {
		err = fmt.Errorf("%w: %w", rollout.ErrImage, errors.Join(next.ImageErrors...))
	}
	return next, err
}

// LowestPort returns the lowest port that the service exposes, or 0 if there is none.
func (w *Work) LowestPort(s ServiceChange) int { return s.compose.LowestPort(w.facts.images[s.Name]) }

// Upgrades returns the major upgrades of databases that the apply carries out after the restore point.
func (w *Work) Upgrades() []major.Upgrade {
	return mapSlice(w.facts.upgrades(), func(u upgrade) major.Upgrade { return u.Upgrade })
}

// AwaitsBackup reports whether the stack's volumes are about to be restored from a backup.
func (w *Work) AwaitsBackup() bool { return w.facts.awaitsBackup() }

// ReplacementBlocker describes a part of the work that would be skipped if Terraform destroyed and recreated the stack instead of updating it. It
// returns "" if there is none.
func (w *Work) ReplacementBlocker() string {
	change := w.facts.change
	if change.usesRestorePoint() {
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
		getsImage := s.existing != nil && !s.Removed() && !s.keepsImage()
		if getsImage && len(w.facts.deployed.volumes) > 0 {
			return "roll back the new image of service " + s.Name
		}
		// The project has an emulated Docker socket, and labels with secrets hide the service from it.
		if s.existing != nil && !s.Removed() && len(s.existing.Listings) > 0 && s.compose.Listing().Hidden {
			return "keep service " + s.Name + " hidden from Docker's socket, as long as the stack lacks " + listing.ShareLine
		}
	}
	return ""
}

// ReplacementBlocker is like Work.ReplacementBlocker, but only uses the arguments and the running services. applied is the restore_point of the last apply.
func (a Arguments) ReplacementBlocker(running Services, applied string) string {
	if a.RestorePoint != "" && a.RestorePoint != applied {
		return "return to restore point " + a.RestorePoint
	}

	for _, s := range running.Sorted() {
		next := s.ImageInfo.Database
		next.Version = a.Overrides[s.Name].UpgradeTo
		if s.ImageInfo.Precedes(next) { // upgrade_to names a later version than the running database has
			return "upgrade the database of service " + s.Name
		}
	}
	return ""
}
