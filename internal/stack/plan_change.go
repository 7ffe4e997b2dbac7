package stack

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// Change is the plan of a stack. It follows from configuration, files and state alone. A plan prints it, an apply runs it, and neither changes it.
type Change struct {
	blueprint
	Strategy Strategy
	Services []ServiceChange // in the order in which they start; removed services last
	Warnings app.Warnings
	// Unattended is set if only moved tags cause new instances.
	Unattended bool
	// Outage is set if the stack can't be changed now, and Refusal if it can't be placed. Services is then empty.
	Outage  *Outage
	Refusal error

	prior             *Prior // nil for a new stack
	isRestored        bool   // the backup has given the stack all the volumes that it has
	known             Memory // without what the change abandons
	abandons, retires []Copy
}

// ServiceChange is the plan of one service.
type ServiceChange struct {
	Name string
	Want plan.Request
	Plan plan.Plan

	service      *compose.Service // nil if it is removed
	before       *Service         // nil if it is new
	movedTag     *follow.Record   // nil unless it gets the latest build of its tag
	sharesSafely bool             // a second instance may have all its mounts
	stop         stop
	movesFirst   bool // its replicas only change their nodes, without downtime, and before any other service stops
}

// Removed reports whether the files no longer have the service.
func (s ServiceChange) Removed() bool { return s.service == nil }

// MayEnd reports whether the program of a service that stays may end without a failure.
func (s ServiceChange) MayEnd() bool { return s.service.Ends != "" }

// FirstInstance returns the name of its first instance after the change; empty if all replicas wait for their node.
func (s ServiceChange) FirstInstance() string {
	at := slices.IndexFunc(s.Plan.Tasks, func(t plan.Task) bool { return t.Action != plan.Skip })
	if at < 0 {
		return ""
	}
	return s.Plan.Tasks[at].Instance
}

// PlannedVersion returns the version of the service after the change; empty if only its instances can tell.
func (s ServiceChange) PlannedVersion() string {
	if s.keepsOwnVersion() {
		return s.presentVersion()
	}
	if ref, _ := version.ParseImage(s.Want.App.Image); s.Plan.ReadsVersion && s.movedTag != nil && image.FitsTag(ref, s.movedTag.Latest.Version) {
		return s.movedTag.Latest.Version
	}
	if s.Plan.ReadsVersion && s.Plan.Has(plan.Create, plan.Replace) {
		return ""
	}
	return s.Want.App.Version
}

func (s ServiceChange) keepsOwnVersion() bool {
	i := s.seen().First()
	readsItAgain := s.Plan.ReadsVersion && s.Plan.RestorePoint == ""
	return i != nil && i.Tags.OwnVersion && s.keepsImage() && (readsItAgain || !s.Plan.Has(plan.Create, plan.Replace))
}

// presentVersion returns the version of a service that is not new.
func (s ServiceChange) presentVersion() string {
	if i := s.seen().First(); i != nil && i.Tags.Version != "" {
		return i.Tags.Version
	}
	return s.before.Version
}

// Waits reports whether the service has no instance after the change, because its node is lost.
func (s ServiceChange) Waits() bool { return s.FirstInstance() == "" }

func (s ServiceChange) seen() inventory.App {
	if s.before == nil {
		return inventory.App{Name: s.Want.App.Name}
	}
	return s.before.Seen
}

// staying returns the services that the files have.
func (c Change) staying() []ServiceChange {
	return slices.DeleteFunc(slices.Clone(c.Services), ServiceChange.Removed)
}

// leaving returns the present services that the files no longer have.
func (c Change) leaving(now Services) []*Service {
	rest := maps.Clone(now)
	for _, s := range c.staying() {
		delete(rest, s.Want.App.Name)
	}
	return rest.Sorted()
}

// restores reports whether the change returns to a restore point.
func (c Change) restores() bool {
	return c.applied() && c.RestorePoint != "" && c.RestorePoint != c.prior.RestorePoint
}

// applied is false for a new stack, and for one that was just imported. A forgotten restore_point must not rewind their data.
func (c Change) applied() bool { return c.prior != nil && c.prior.Applied }

// GetsInstances reports whether the change gives an existing stack new instances. See StopsService for which services are down meanwhile.
func (c Change) GetsInstances() bool {
	return c.prior != nil && slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.Plan.Has(plan.Create, plan.Replace) })
}

// OutdatesBackup reports whether the latest backup may not fit the stack after the change.
func (c Change) OutdatesBackup() bool {
	return c.restores() || (c.GetsInstances() && c.Project.Digest != c.prior.Digest)
}

// Repairs reports whether the change starts a service that should be running.
func (c Change) Repairs() bool {
	return slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.Plan.Has(plan.Start) })
}

// KeepsNodes reports whether the replicas of an existing service stay on their nodes.
func (s ServiceChange) KeepsNodes() bool {
	return !slices.ContainsFunc(s.Plan.Tasks, func(t plan.Task) bool {
		mayMove := t.Action == plan.Replace && t.Current.Node != t.Replica.Node
		return mayMove || t.Action == plan.Create || t.Action == plan.Remove
	})
}
