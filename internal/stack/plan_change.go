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

// Change is the plan for a stack. It is computed from the arguments, the Compose files and the Terraform state, without querying the server. A
// Terraform plan displays it and an apply carries it out, and neither modifies it.
type Change struct {
	appBuilder
	Strategy Strategy
	Services []ServiceChange // in the order in which they start; removed services last
	Warnings app.Warnings
	// Unattended is set if instances are only replaced because an image tag has moved to a new build.
	Unattended bool
	// Outage is set if an unavailable node blocks the change, and Refusal if the replicas cannot be placed. Services is empty in both cases.
	Outage  *Outage
	Refusal error

	priorState           *Prior       // nil for a new stack
	isRestoredFromBackup bool         // all existing volumes were just restored from the backup
	privateState         PrivateState // Terraform's private state, without the instances that the change abandons
	// A StrandedCopy is the stack's instances on one unavailable node. copiesToAbandon holds those that the change gives up, to replace them on other
	// nodes. copiesToRetire holds those that were abandoned earlier, and that the change deletes.
	copiesToAbandon, copiesToRetire []StrandedCopy
}

// ServiceChange is the plan for one service.
type ServiceChange struct {
	Name string
	Want plan.Request // the desired state, for the rollout engine
	Plan plan.Plan    // one task for each replica, such as to create or to replace its instance

	compose        *compose.Service // nil if the service is removed
	existing       *Service         // nil if the service is new
	movedTag       *follow.Record   // nil unless the service is updated to the latest build of its tag
	canShareMounts bool             // a second instance may use all of the service's mounts at the same time
	stopMode       stopMode
	// movesWithoutDowntime is set if the replicas only move to other nodes. They do so without downtime, before any other service stops.
	movesWithoutDowntime bool
}

// Removed reports whether the service is no longer in the Compose files.
func (s ServiceChange) Removed() bool { return s.compose == nil }

// MayEnd reports whether the service's program may exit without that being a failure. It must not be called for a removed service.
func (s ServiceChange) MayEnd() bool { return s.compose.Ends != "" }

// FirstInstance returns the name of the service's first instance after the change, or "" if all replicas are waiting for an offline node.
func (s ServiceChange) FirstInstance() string {
	at := slices.IndexFunc(s.Plan.Tasks, func(t plan.Task) bool { return t.Action != plan.Skip })
	if at < 0 {
		return ""
	}
	return s.Plan.Tasks[at].Instance
}

// PlannedVersion returns the version of the service after the change, or "" if the version is only known once the new instances exist.
func (s ServiceChange) PlannedVersion() string {
	if s.keepsDetectedVersion() {
		return s.currentVersion()
	}
	// With ReadsVersion, the version comes from the image instead of the configuration, and so is normally unknown until the apply. But if the service
	// is updated because its tag has moved to a new build, that build's version has already been read from the registry.
	if ref, _ := version.ParseImage(s.Want.App.Image); s.Plan.ReadsVersion && s.movedTag != nil && image.FitsTag(ref, s.movedTag.Latest.Version) {
		return s.movedTag.Latest.Version
	}
	if s.Plan.ReadsVersion && s.Plan.Has(plan.Create, plan.Replace) {
		return ""
	}
	return s.Want.App.Version
}

// keepsDetectedVersion reports whether the service keeps a version that was read from its image (Tags.OwnVersion) instead of from the configuration.
// That requires the same image, and either no new instance or one whose version is read from the image again.
func (s ServiceChange) keepsDetectedVersion() bool {
	i := s.observed().First()
	readsItAgain := s.Plan.ReadsVersion && s.Plan.RestorePoint == ""
	return i != nil && i.Tags.OwnVersion && s.keepsImage() && (readsItAgain || !s.Plan.Has(plan.Create, plan.Replace))
}

// currentVersion returns the current version of the service. It must not be called for a new service.
func (s ServiceChange) currentVersion() string {
	if i := s.observed().First(); i != nil && i.Tags.Version != "" {
		return i.Tags.Version
	}
	return s.existing.Version
}

// WaitsForNode reports whether the service has no instance after the change because its node is offline.
func (s ServiceChange) WaitsForNode() bool { return s.FirstInstance() == "" }

// observed returns the observed state of the service's App, which is empty for a new service.
func (s ServiceChange) observed() inventory.App {
	if s.existing == nil {
		return inventory.App{Name: s.Want.App.Name}
	}
	return s.existing.Observed
}

// remainingServices returns the services that are in the Compose files, that is, all but the removed ones.
func (c Change) remainingServices() []ServiceChange {
	return slices.DeleteFunc(slices.Clone(c.Services), ServiceChange.Removed)
}

// removedServices returns the services in now that are no longer in the Compose files.
func (c Change) removedServices(now Services) []*Service {
	rest := maps.Clone(now)
	for _, s := range c.remainingServices() {
		delete(rest, s.Want.App.Name)
	}
	return rest.Sorted()
}

// usesRestorePoint reports whether the change returns the stack to a restore point. That happens only in the apply in which restore_point changes.
func (c Change) usesRestorePoint() bool {
	return c.wasApplied() && c.RestorePoint != "" && c.RestorePoint != c.priorState.RestorePoint
}

// wasApplied reports whether the stack has been applied before. It is false for a new or freshly imported stack, whose data must not be rewound by a
// restore_point that was left in the configuration.
func (c Change) wasApplied() bool { return c.priorState != nil && c.priorState.Applied }

// IsRescue reports whether the change returns to a restore point, or gives up a dead node.
func (c Change) IsRescue() bool { return c.usesRestorePoint() || c.abandonsNode() }

// GetsNewInstances reports whether the change creates or replaces instances of an existing stack. StopsService tells which services are down meanwhile.
func (c Change) GetsNewInstances() bool {
	return c.priorState != nil && slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.Plan.Has(plan.Create, plan.Replace) })
}

// OutdatesBackup reports whether the latest backup may no longer match the stack after the change.
func (c Change) OutdatesBackup() bool {
	return c.usesRestorePoint() || (c.GetsNewInstances() && c.Project.Digest != c.priorState.Digest)
}

// Repairs reports whether the change starts a stopped service that should be running.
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
