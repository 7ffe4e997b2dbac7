package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

// followTags plans the updates that moved tags call for. The services of one image move together, or not at all.
func (p *planner) followTags() {
	if !p.followsTags() {
		return
	}

	changesAnyway := p.GetsInstances()
	tags := p.followedTags()
	for _, tag := range tags {
		if !tag.Moved(tag.Present) {
			continue
		}
		if why := cmp.Or(tag.held, tag.whyWaits(tags)); why != "" {
			p.Warnings.Addf("Update held back", "%q is not updated to %s: %s", tag.image, tag.Latest, strings.TrimSuffix(why, ".")+".")
			continue
		}

		p.Unattended = !changesAnyway
		for n, s := range p.Services {
			if tag.isOf(s) {
				s.movedTag = &tag.Record
				s.Want.Expected = plan.Expected{Digest: tag.Latest.Digest}
				p.Services[n] = p.decide(s)
			}
		}
	}
	p.keepVersions()
}

// followedTag is the tag of an image that services run.
type followedTag struct {
	follow.Record
	image string
	held  string // why its latest build must not run
}

func (t followedTag) isOf(s ServiceChange) bool {
	return s.Want.App.Image == t.image && !s.StaysStopped()
}

func (c Change) followedTags() (all []followedTag) {
	for _, name := range slices.Sorted(maps.Keys(c.known.Tags)) {
		tag := followedTag{Record: *c.known.Tags[name], image: name}
		tag.Retry(c.FollowRetry)
		if slices.ContainsFunc(c.Services, tag.isOf) {
			tag.held = c.whyHeld(&tag.Record, tag.isOf)
			all = append(all, tag)
		}
	}
	return all
}

// whyWaits names an image that stays, and that may need the same release, as a worker needs that of its server. It is empty for none.
func (t followedTag) whyWaits(all []followedTag) string {
	for _, other := range all {
		if other.Unchecked && !strings.Contains(other.image, "@") {
			return fmt.Sprintf("the tag of %q could not be checked, and the two may need the same release. Apply again when its registry answers", other.image)
		}

		hasSameVersions := t.Present.Version == other.Present.Version && t.Latest.Version == other.Latest.Version
		if other.held != "" && hasSameVersions && t.Latest.Version != t.Present.Version {
			return fmt.Sprintf("it waits for %q, which has the same versions and is held back", other.image)
		}
	}
	return ""
}

// keepVersions leaves a service its version while the one in overrides is that of a build which it doesn't get.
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
func (c Change) whyHeld(record *follow.Record, hasImage func(ServiceChange) bool) string {
	if record.RolledBack() {
		return "this build was rolled back. To try it again, set follow_tags_retry to a new value, such as today's date"
	}

	for _, s := range c.Services {
		if !hasImage(s) {
			continue
		}
		s = c.deciderFor(s)
		u := c.updateOf(s, record)
		why := u.Objection()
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

// NoteApply records which builds the apply of a change has given up. It may add to the text of err, which is the outcome of that apply.
func (m *Memory) NoteApply(ctx context.Context, c Change, committed bool, err error) {
	m.Tags = maps.Clone(m.Tags)
	for image, record := range m.Tags {
		m.Tags[image] = new(*record) // the change has the old one
		if c.followsTags() {
			m.Tags[image].Retry(c.FollowRetry)
		}
	}

	m.noteRollback(ctx, c, err)
	if !committed {
		return
	}

	m.noteReturn(c)
	m.Services = c.waiting() // the server has all others
	if !c.FollowTags {
		m.Tags = nil
	}
}

// noteRollback records that the builds of a failed update are not tried again.
func (m *Memory) noteRollback(ctx context.Context, c Change, err error) {
	failure := follow.Blames(ctx, err)
	if failure == nil {
		return
	}

	for _, s := range c.Services {
		record := m.Tags[s.Want.App.Image]
		if s.movedTag == nil || record.Rejects(s.Want.Expected.Digest) {
			continue
		}

		record.Reject(s.Want.Expected.Digest, c.FollowRetry)
		failure.Now = append(failure.Now, fmt.Sprintf("The build %s of %s is not tried again until its tag moves, or follow_tags_retry changes.",
			record.Latest, s.Want.App.Image))
		if !errors.Is(err, rollout.ErrRollbackFailed) {
			failure.Advice = "Wait for a fixed build, or fix the cause and set follow_tags_retry to a new value, such as today's date."
		}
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
			record.Reject(i.Tags.Digest, c.FollowRetry)
		}
	}
}
