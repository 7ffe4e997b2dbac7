package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// followTags plans the updates that moved tags call for. The services of one image move together, or not at all.
func (c *Change) followTags() {
	if !c.FollowTags || c.restores() {
		return
	}
	stopsAnyway := c.Stops()
	for _, name := range slices.Sorted(maps.Keys(c.known.Tags)) {
		record := c.known.Tags[name]
		record.Retry(c.FollowRetry)
		users := slices.DeleteFunc(slices.Clone(c.Services), func(s *ServiceChange) bool { return s.Removed() || s.Want.App.Image != name })
		if len(users) == 0 || !record.Moved(record.Present) {
			continue
		}
		held := ""
		if record.RolledBack() {
			held = "this build was rolled back. To try it again, set follow_tags_retry to a new value, such as today's date"
		}
		for _, s := range users {
			if why := c.updateOf(s, record).Objection(); why != "" {
				held = cmp.Or(held, fmt.Sprintf("%s. In a stack, `version` is in overrides[%q]", why, s.Name))
			}
		}
		if held != "" {
			c.Warn("Update held back", "%q is not updated to %s: %s", name, record.Latest, strings.TrimSuffix(held, ".")+".")
			continue
		}
		c.Unattended = !stopsAnyway
		for _, s := range users {
			s.moved, s.Want.Expected = record, plan.Expected{Digest: record.Latest.Digest}
			c.decide(s)
		}
	}
}

// updateOf returns the update of a service to the latest build of its tag. A new version can convert the data of any service.
func (c *Change) updateOf(s *ServiceChange, record *follow.Record) follow.Update {
	u := follow.Update{
		From: record.Present.Version, To: record.Latest.Version, Plan: s.Plan, Without: s.Plan,
		Database: record.Present.Contains(), NextDatabase: record.Latest.Contains(), Written: c.Overrides[s.Name].Version,
	}
	u.Plan.To = u.Written
	if s.before != nil {
		u.Database = s.before.Facts.Database // the registry may have deleted that build
	}
	u.Data = u.Database.Software != "" || slices.ContainsFunc(c.Services, func(other *ServiceChange) bool {
		return record.HasData(other.Want.App) || c.joinsOtherStacks(other)
	})
	return u
}

// joinsOtherStacks reports whether a service is on a shared network. Its database may then be in another stack.
func (c *Change) joinsOtherStacks(s *ServiceChange) bool {
	return !s.Removed() && network.AnyIsShared(c.Input.Name, s.service.Segment.Networks)
}

// NoteRollback records that the builds of a failed update are not tried again.
func (c *Change) NoteRollback(ctx context.Context, err error) {
	failure := follow.Blames(ctx, err)
	for _, s := range c.Services {
		if failure != nil && s.moved != nil && !s.moved.Rejects(s.Want.Expected.Digest) {
			s.moved.Reject(s.Want.Expected.Digest, c.FollowRetry)
			failure.Now = append(failure.Now, fmt.Sprintf("The build %s of %s is not tried again until its tag moves, or follow_tags_retry changes.",
				s.moved.Latest, s.Want.App.Image))
			if !errors.Is(err, rollout.ErrRollbackFailed) {
				failure.Advice = "Wait for a fixed build, or fix the cause and set follow_tags_retry to a new value, such as today's date."
			}
		}
	}
}

// NoteReturn records that the builds which a return to a restore point has left are not installed again.
func (c *Change) NoteReturn() {
	for _, s := range c.known.Services {
		if record, i := c.known.Tags[s.Image], s.Seen.First(); c.restores() && record != nil && i != nil && i.Tags.Digest != "" {
			record.Reject(i.Tags.Digest, c.FollowRetry)
		}
	}
}
