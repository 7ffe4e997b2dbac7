package stack

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// Change is the plan of a stack. It follows from configuration, files and state alone.
type Change struct {
	*Draft
	Services []*ServiceChange // in the order in which they start; removed services last
	Warnings []plan.Warning
	// Unattended is set if only moved tags cause new instances.
	Unattended bool
	// Outage is set if the stack can't be changed now, and Refusal if it can't be placed. Services is then empty.
	Outage  *Outage
	Refusal error

	prior             *Prior   // nil for a new stack
	known             Memory   // without what the change abandons
	formerServices    Services // with it
	strategy          Strategy
	abandons, retires []Copy
}

// ServiceChange is the plan of one service.
type ServiceChange struct {
	Name string
	Want plan.Request
	Plan plan.Plan

	service   *compose.Service // nil if it is removed
	before    *Service         // nil if it is new
	moved     *follow.Record   // nil unless it gets the latest build of its tag
	facts     *compose.Image   // set by Inspect
	shareSafe string           // see compose.Override
}

// Removed reports whether the files no longer have the service.
func (s *ServiceChange) Removed() bool { return s.service == nil }

// MayEnd reports whether the program of a service that stays may end without a failure.
func (s *ServiceChange) MayEnd() bool { return s.service.Ends != "" }

func (s *ServiceChange) seen() inventory.App {
	if s.before == nil {
		return inventory.App{Name: s.Want.App.Name}
	}
	return s.before.Seen
}

// Warn adds a warning, unless the change has it.
func (c *Change) Warn(title, format string, args ...any) {
	if w := (plan.Warning{Title: title, Text: fmt.Sprintf(format, args...)}); !slices.Contains(c.Warnings, w) {
		c.Warnings = append(c.Warnings, w)
	}
}

// restores reports whether the change returns to a restore point.
func (c *Change) restores() bool {
	return c.applied() && c.RestorePoint != "" && c.RestorePoint != c.prior.RestorePoint
}

// applied is false for a new stack, and for one that was just imported. A forgotten restore_point must not rewind their data.
func (c *Change) applied() bool { return c.prior != nil && c.prior.Applied }

// Plan returns the change from what the last refresh has found. prior is nil for a new stack.
func (d *Draft) Plan(prior *Prior, known Memory) *Change {
	d.keys = knownVolumes(d.Input.Name, known.Services)
	d.cluster = known.Cluster
	if c := d.asBefore(prior, known); c != nil {
		return c
	}
	return planServices(d, prior, known)
}

func planServices(d *Draft, prior *Prior, known Memory) *Change {
	c := planEachService(d, prior, known)
	c.strategy = c.chooseStrategy()
	c.planRolling()
	return c
}

// planEachService returns a change without a strategy.
func planEachService(d *Draft, prior *Prior, known Memory) *Change {
	c := &Change{Draft: d, prior: prior, known: known, formerServices: known.Services}
	formerFacts := func(s compose.Service) compose.Image { // if the image changes, so does the hash, whatever the new one says
		return cmp.Or(known.Services[s.App.Name], &Service{}).Facts
	}
	if err := c.place(formerFacts); err != nil {
		c.Refusal = fmt.Errorf("%w: %w", inventory.ErrRefused, err)
		return c
	}
	if c.cluster != nil {
		c.sortCopies()
		c.known.Services = known.Services.without(c.abandons)
	}
	c.Outage = cmp.Or(c.Outage, c.known.Services.evacuation())
	if c.Outage != nil {
		return c
	}
	c.assignBridges()
	left := maps.Clone(c.known.Services)
	for _, one := range d.Project.Services {
		s := &ServiceChange{Name: one.Name, service: &one, before: left[one.App.Name], shareSafe: d.Input.Overrides[one.Name].ShareSafe}
		delete(left, one.App.Name)
		s.Want.DesiredState, _ = d.desired(one, formerFacts(one))
		c.Services = append(c.Services, s)
	}
	for _, before := range left.Sorted() {
		s := &ServiceChange{Name: before.Name, before: before}
		s.Want.DesiredState = plan.DesiredState{App: renderer.App{AppSpec: renderer.AppSpec{
			Name: before.Seen.Name, Type: compose.AppType, Owner: d.Input.Name,
		}}, Rollout: d.Policy}
		c.Services = append(c.Services, s)
	}
	for _, s := range c.Services {
		c.pin(s)
		c.decide(s)
	}
	c.followTags()
	return c
}

// pin keeps the build that the stack runs under an image's name, also for another service.
func (c *Change) pin(s *ServiceChange) {
	for _, other := range append([]*Service{s.before}, c.known.Services.Sorted()...) {
		if other == nil || other.Image != s.Want.App.Image || c.restores() {
			continue
		}
		s.Want.Expected.Digest = other.Facts.Digest
		if other.Seen.First() != nil {
			tags := other.Seen.First().Tags
			s.Want.Expected = plan.Expected{Fingerprint: tags.Image, Digest: tags.Digest}
		}
		return
	}
}

func (c *Change) decide(s *ServiceChange) {
	want := &s.Want
	want.Prior = plan.Prior{New: s.seen().First() == nil, App: s.seen(), RestorePoint: c.RestorePoint}
	want.RestorePoint = c.RestorePoint
	if c.applied() {
		want.Prior.RestorePoint = c.prior.RestorePoint
	}
	if s.before != nil {
		want.Ended, want.Prior.Version = s.before.Ended, s.before.Version
	}
	rendered, _ := plan.RenderChange(Kind, *want) // the generic types can't fail
	s.Plan = plan.Decide(Kind, *want, s.seen(), rendered)
}

// Stops reports whether the change gives an existing stack new instances. See StopsService for which services are down meanwhile.
func (c *Change) Stops() bool {
	return c.prior != nil && slices.ContainsFunc(c.Services, func(s *ServiceChange) bool { return s.Plan.Has(plan.Create, plan.Replace) })
}

// OutdatesBackup reports whether the latest backup may not fit the stack after the change.
func (c *Change) OutdatesBackup() bool {
	return c.restores() || (c.Stops() && c.Project.Digest != c.prior.Digest)
}

// Repairs reports whether the change starts a service that should be running.
func (c *Change) Repairs() bool {
	return slices.ContainsFunc(c.Services, func(s *ServiceChange) bool { return s.Plan.Has(plan.Start) })
}
