package stack

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file has the services with running = false. Such a service keeps its instances, and its changes wait for its next start.

// stop says how running = false affects a service in a change.
type stop int

const (
	notStopped  stop = iota
	asItIs           // its instances stay
	withWaiting      // they stay, although its files have changed
	afterStart       // it can't do without new instances, which have to pass their health gate first
)

// IsStopped reports whether the service is stopped after the change.
func (s ServiceChange) IsStopped() bool { return s.stop != notStopped }

// StaysStopped reports whether the change starts none of its instances.
func (s ServiceChange) StaysStopped() bool { return s.stop == asItIs || s.stop == withWaiting }

// NeedsStop reports whether an instance runs, or would after a reboot.
func (s ServiceChange) NeedsStop() bool {
	return slices.ContainsFunc(s.seen().Instances(), func(i *inventory.Instance) bool { return i.Running() || (!i.Halted && !s.before.Ended) })
}

// HasWaiting reports whether the instances of a stopped service differ from its files after the change.
func (c Change) HasWaiting() bool {
	return slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.stop == withWaiting })
}

// keptStopped applies running = false to the plan of a service that would run.
func (c Change) keptStopped(s ServiceChange) ServiceChange {
	switch {
	case s.Removed() || !c.Overrides[s.Name].Stopped:
		return s
	case c.needsInstances(s):
		s.stop = afterStart
		return s
	}

	s.stop = asItIs
	if s.changesReplicas() || !maps.Equal(s.before.Keys, shortDigests(s.service.Keys)) {
		s.stop = withWaiting
	}
	s.Want.Stopped = true
	s.Want.Ended = true
	s.Plan = plan.Unchanged(s.seen())
	return s
}

// needsInstances reports whether a service has no instance that could start after the change.
func (c Change) needsInstances(s ServiceChange) bool {
	if s.seen().First() == nil || s.before.Image == "" {
		return true
	}
	return c.restores() || s.leavesNode() || s.before.Bridge != c.bridges[s.Want.App.Name]
}

func (p *planner) warnOfStopped() {
	for _, s := range p.Services {
		switch s.stop {
		case withWaiting:
			p.Warnings.Add(app.Warning{Title: "Changes wait for the next start", Kind: app.Once,
				Text: fmt.Sprintf("service %s has running = false, so it keeps its present instances.", s.Name)})
		case afterStart:
			p.Warnings.Addf("Stopped service runs for a moment", "service %s has running = false, but needs a new instance. That runs until the apply "+
				"has checked it. To leave the service out instead, set skip = true in its overrides.", s.Name)
		case notStopped, asItIs:
		}
	}
}
