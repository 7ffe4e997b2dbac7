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

// followTags plans the updates that moved tags call for. The services of one image move together, or not at all.
func (p *planner) followTags() {
	if !p.followsTags() {
		return
	}

	changesAnyway := p.GetsInstances()
	for _, tag := range p.Follow.Decide(p.followedTags(), p.whyHeld) {
		p.Warnings.Add(tag.Later...)
		if !tag.Moved() {
			continue
		}
		if tag.Held != "" {
			p.Warnings.Addf(app.HeldTitle, "%q is not updated to %s: %s.", tag.Image, tag.Latest, strings.TrimSuffix(tag.Held, "."))
			continue
		}

		p.Unattended = !changesAnyway
		for n, s := range p.Services {
			if s.runs(tag.Image) {
				s.movedTag = &tag.Record
				s.Want.Expected = plan.Expected{Digest: tag.Latest.Digest}
				p.Services[n] = p.decide(s)
			}
		}
	}
	p.keepVersions()
}

func (s ServiceChange) runs(image string) bool { return s.Want.App.Image == image && !s.StaysStopped() }

// followedTags returns the records of the images that services run.
func (c Change) followedTags() map[string]follow.Record {
	all := map[string]follow.Record{}
	for image, record := range c.known.Tags {
		if slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.runs(image) }) {
			all[image] = *record
		}
	}
	return all
}

// keepVersions leaves a service its version while the one in overrides belongs to a build which it doesn't get.
func (p *planner) keepVersions() {
	p.Overrides = maps.Clone(p.Overrides)
	for n, s := range p.Services {
		record := p.known.Tags[s.Want.App.Image]
		override := p.Overrides[s.Name]
		if record == nil || !s.keepsImage() || !record.Awaits(override.Version) {
			continue
		}

		override.Version = s.before.Version
		p.Overrides[s.Name] = override
		s.Want.App.Version = s.before.Version
		p.Services[n] = p.decide(s)
	}
}

func (c Change) followsTags() bool { return c.FollowTags && !c.restores() }

// whyHeld says why the services of an image don't get the latest build of its tag; empty if they do.
func (c Change) whyHeld(tag follow.Tag) string {
	for _, s := range c.Services {
		if !s.runs(tag.Image) {
			continue
		}
		s = c.deciderFor(s)
		u := c.updateOf(s, &tag.Record)
		why := u.HoldReason()
		if why != "" && u.Database.Refusal(u.NextDatabase, u.Written, "") != "" {
			return u.Database.StackRefusal(u.NextDatabase, u.Written, s.Name)
		}
		if why != "" {
			return fmt.Sprintf("%s. In a stack, `version` is in overrides[%q]", why, s.Name)
		}
	}
	return ""
}

// updateOf returns the update of a service to the latest build of its tag. A new version can convert the data of any service.
func (c Change) updateOf(s ServiceChange, record *follow.Record) follow.Update {
	u := follow.Update{
		From: record.Present.Version, To: record.Latest.Version, Plan: s.Plan, Without: s.Plan,
		Database: record.Present.Contains(), NextDatabase: record.Latest.Contains(), Written: c.Overrides[s.Name].Version,
	}
	if s.before != nil {
		u.Database = c.databaseOf(s) // the registry may have deleted that build
	}
	if c.consents(s.Name, u.NextDatabase) && u.Database.Precedes(u.NextDatabase) {
		u.Written = cmp.Or(u.To, u.NextDatabase.Version)
		u.Database = u.NextDatabase // the upgrade makes it so
	}
	u.Plan.To = u.Written
	u.Data = u.Database.Software != "" || slices.ContainsFunc(c.Services, func(other ServiceChange) bool {
		return record.HasData(other.Want.App) || c.joinsOtherStacks(other)
	})
	return u
}

// joinsOtherStacks reports whether a service is on a shared network. Its database may then be in another stack.
func (c Change) joinsOtherStacks(s ServiceChange) bool {
	return !s.Removed() && network.AnyIsShared(c.Input.Name, s.service.Segment.Networks)
}

// RecordApply records which builds the apply of a change has given up. It may add to the text of err, which is the outcome of that apply.
func (m *Memory) RecordApply(ctx context.Context, c Change, committed bool, err error) {
	m.Tags = maps.Clone(m.Tags)
	for image, record := range m.Tags {
		m.Tags[image] = new(*record) // the change has the old one
		if c.followsTags() {
			m.Tags[image].Retry(c.Follow.Retry)
		}
	}

	for _, s := range c.Services {
		if record := m.Tags[s.Want.App.Image]; s.movedTag != nil && !record.Rejects(s.Want.Expected.Digest) {
			c.Follow.RejectFailed(ctx, err, record, s.Want)
		}
	}
	if !committed {
		return
	}

	for _, s := range c.Services {
		if s.movedTag != nil {
			m.Tags[s.Want.App.Image].Advance(s.movedTag.Latest)
		}
	}
	m.noteReturn(c)
	m.Services = c.waiting() // the server has all others
	if !c.FollowTags {
		m.Tags = nil
	}
}

// noteReturn records that the builds which a return to a restore point has left are not installed again.
func (m *Memory) noteReturn(c Change) {
	if !c.restores() {
		return
	}

	for _, s := range c.known.Services {
		record, i := m.Tags[s.Image], s.Seen.First()
		if record != nil && i != nil && i.Tags.Digest != "" {
			record.Reject(i.Tags.Digest, c.Follow.Retry)
		}
	}
}
