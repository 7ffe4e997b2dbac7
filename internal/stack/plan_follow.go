package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file implements the following of image tags: if a tag now points to a new build, the services with that image are updated to it. An update can
// be held back, for example if it is unsafe for the data. Package follow has the rules, and PrivateState.ImageTags the state.

// followTags plans an update for each image whose tag has moved. Services with the same image are updated together or not at all.
func (p *planner) followTags() {
	if !p.followsTags() {
		return
	}

	changesAnyway := p.GetsNewInstances()
	for _, tag := range p.Follow.Decide(p.followedTags(), p.whyHeld) {
		p.Warnings.Add(tag.AgeWarnings...) // warnings about builds that are even newer than tag.Latest
		if !tag.Moved() {
			continue
		}
		if tag.HoldReason != "" { // the reason why the update is held back
			p.Warnings.Addf(app.HeldTitle, "%q is not updated to %s: %s.", tag.Image, tag.Latest, strings.TrimSuffix(tag.HoldReason, "."))
			continue
		}

		p.Unattended = !changesAnyway // true if moved tags are the only reason for new instances
		for n, s := range p.Services {
			if s.runsImage(tag.Image) {
				s.movedTag = &tag.Record
				s.Want.Expected = plan.Expected{Digest: tag.Latest.Digest}
				p.Services[n] = p.withPlan(s)
			}
		}
	}
	p.keepVersions()
}

// runsImage reports whether the service uses the image and is not kept stopped.
func (s ServiceChange) runsImage(image string) bool {
	return s.Want.App.Image == image && !s.StaysStopped()
}

// followedTags returns the tag records of the images that are in use, keyed by image.
func (c Change) followedTags() map[string]follow.Record {
	all := map[string]follow.Record{}
	for image, record := range c.privateState.ImageTags {
		if slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.runsImage(image) }) {
			all[image] = *record
		}
	}
	return all
}

// keepVersions keeps the current version for each service whose `version` override refers to a build that the service does not get in this change. The
// user sets that override to accept a new build, so it must not be applied to the instances of the old one.
func (p *planner) keepVersions() {
	p.Overrides = maps.Clone(p.Overrides)
	for n, s := range p.Services {
		record := p.privateState.ImageTags[s.Want.App.Image]
		override := p.Overrides[s.Name]
		if record == nil || !s.keepsImage() || !record.IsOtherVersion(override.Version) {
			continue
		}

		override.Version = s.existing.Version
		p.Overrides[s.Name] = override
		s.Want.App.Version = s.existing.Version
		p.Services[n] = p.withPlan(s)
	}
}

func (c Change) followsTags() bool { return c.FollowTags && !c.usesRestorePoint() }

// whyHeld returns the reason why the services with the tag's image must not be updated to its latest build, or "" if they may.
func (c Change) whyHeld(tag follow.Tag) string {
	for _, s := range c.Services {
		if !s.runsImage(tag.Image) {
			continue
		}
		s = c.deciderFor(s) // a database client follows the decision for its server
		u := c.updateOf(s, &tag.Record)
		why := u.HoldReason()
		// If the reason is that the new database can't start on the old data, use the message that is worded for stacks. Refusal only serves as a
		// test here, so its last argument, a hint for its message, is empty.
		if why != "" && u.Database.Refusal(u.NextDatabase, u.VersionArg, "") != "" {
			return u.Database.StackRefusal(u.NextDatabase, u.VersionArg, s.Name)
		}
		if why != "" {
			return fmt.Sprintf("%s. In a stack, `version` is in overrides[%q]", why, s.Name)
		}
	}
	return ""
}

// updateOf describes the update of a service to the latest build of its tag, for package follow. The update counts as affecting data if any service
// of the stack has data, because a new version can migrate the data of other services too.
func (c Change) updateOf(s ServiceChange, record *follow.Record) follow.Update {
	// Plan and OldImagePlan stand for the plans with and without the new build. Only the latter exists yet, so it serves as both. VersionArg is the
	// user's `version` override.
	u := follow.Update{
		From: record.Running.Version, To: record.Latest.Version, Plan: s.Plan, OldImagePlan: s.Plan,
		Database: record.Running.DatabaseOrZero(), NextDatabase: record.Latest.DatabaseOrZero(), VersionArg: c.Overrides[s.Name].Version,
	}
	if s.existing != nil {
		u.Database = c.databaseOf(s) // prefer what is known from the service itself, because the registry may no longer have the running build
	}
	// If the user has allowed this major upgrade with upgrade_to, treat the new version as accepted and the data as converted, so that nothing holds it.
	if c.allowsUpgrade(s.Name, u.NextDatabase) && u.Database.Precedes(u.NextDatabase) {
		u.VersionArg = cmp.Or(u.To, u.NextDatabase.Version)
		u.Database = u.NextDatabase
	}
	u.Plan.To = u.VersionArg // HoldReason takes this as the version that the user has accepted
	u.HasData = u.Database.Software != "" || slices.ContainsFunc(c.Services, func(other ServiceChange) bool {
		return record.HasData(other.Want.App) || c.joinsOtherStacks(other)
	})
	return u
}

// joinsOtherStacks reports whether the service is on a network shared with other stacks. Its database may then be in another stack.
func (c Change) joinsOtherStacks(s ServiceChange) bool {
	return !s.Removed() && network.AnyIsShared(c.Input.Name, s.compose.Segment.Networks)
}

// RecordApply updates the private state after an apply of c. It records the builds that failed, so that they are not installed again, and, if
// committed is set, the builds that now run. err is the result of the apply, and RecordApply may add to its message.
func (m *PrivateState) RecordApply(ctx context.Context, c Change, committed bool, err error) {
	m.ImageTags = maps.Clone(m.ImageTags)
	for image, record := range m.ImageTags {
		m.ImageTags[image] = new(*record) // copy the record, because c still refers to the original
		if c.followsTags() {
			m.ImageTags[image].ApplyRetry(c.Follow.Retry) // lets the user ask for another attempt with a rejected build
		}
	}

	for _, s := range c.Services {
		if record := m.ImageTags[s.Want.App.Image]; s.movedTag != nil && !record.Rejects(s.Want.Expected.Digest) {
			c.Follow.RejectFailed(ctx, err, record, s.Want)
		}
	}
	if !committed {
		return
	}

	for _, s := range c.Services {
		if s.movedTag != nil {
			m.ImageTags[s.Want.App.Image].Advance(s.movedTag.Latest)
		}
	}
	m.rejectRevertedBuilds(c)
	m.Services = c.waitingServices() // remember only those that have no instance because their node is lost; the others can be read from the server
	if !c.FollowTags {
		m.ImageTags = nil
	}
}

// rejectRevertedBuilds marks the builds that ran before a return to a restore point as rejected, so that following the tag does not install them again.
func (m *PrivateState) rejectRevertedBuilds(c Change) {
	if !c.usesRestorePoint() {
		return
	}

	for _, s := range c.privateState.Services {
		record, i := m.ImageTags[s.Image], s.Observed.First()
		if record != nil && i != nil && i.Tags.Digest != "" {
			record.Reject(i.Tags.Digest, c.Follow.Retry)
		}
	}
}
