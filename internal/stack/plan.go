package stack

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// Plan computes the change from the state that the last refresh found to the configuration. prior is nil for a new stack. Plan does no I/O
// and does not modify its inputs.
func (d *Draft) Plan(prior *Prior, state PrivateState) Change {
	usesDHCP := state.Services.useDHCP()
	c := d.planWith(usesDHCP, prior, state)
	if usesDHCP && c.mayLeaveDHCP() {
		return d.planWith(!usesDHCP, prior, state)
	}
	return c
}

// planner builds a Change step by step. Other code treats a Change as read-only.
type planner struct{ Change }

func (d *Draft) planWith(usesDHCP bool, prior *Prior, state PrivateState) Change {
	p := planner{Change{priorState: prior, privateState: state}}
	p.appBuilder = appBuilder{
		Arguments: d.Arguments, Project: d.Project, usesDHCP: usesDHCP,
		existingServices: state.Services, cluster: state.Cluster,
		volumeKeys: knownVolumes(d.Input.Name, state.Services), sharedFolderKeys: knownFolders(d.Input.Name, state.Services),
	}

	p.chooseNodes()
	if p.Refusal != nil || p.Outage != nil {
		return p.Change
	}

	p.assignBridges()
	p.planServices()
	p.followTags()
	p.warnOfStopped()

	// The strategy says how the stack as a whole is updated: in place, rolling, or with downtime.
	p.markMovesWithoutDowntime()
	p.Strategy = p.chooseStrategy()
	p.passOnStrategy()
	return p.Change
}

// currentImage returns the metadata of the image that the service currently runs. Planning cannot read a new image, and does not need to: a new image
// changes the service's hash regardless of its metadata.
func (p *planner) currentImage(s compose.Service) compose.Image {
	return cmp.Or(p.existingServices[s.App.Name], &Service{}).ImageInfo
}

// chooseNodes assigns the replicas to nodes, and decides what happens to the stack's instances on offline nodes. If planning cannot continue, it sets
// p.Refusal (the replicas cannot be placed) or p.Outage (an unavailable node blocks the change).
func (p *planner) chooseNodes() {
	var err error
	p.lostNodes = p.findLostNodes()
	p.appBuilder, err = p.withPlacement(p.currentImage)
	if err != nil {
		p.Refusal = fmt.Errorf("%w: %w", inventory.ErrRefused, err)
		return
	}

	if p.cluster != nil {
		// A "copy" is what the stack has on one unavailable node. The change may abandon it, and then plans as if those instances did not exist.
		p.classifyCopies()
		p.warnOfStuckServices()
		p.warnOfManagers()
		p.privateState.Services = p.privateState.Services.withoutCopies(p.copiesToAbandon)
	}
	p.Outage = cmp.Or(p.Outage, p.privateState.Services.findOutage())
}

// planServices plans each service independently of the others, including the services that are no longer in the Compose files.
func (p *planner) planServices() {
	removed := maps.Clone(p.privateState.Services)
	for _, one := range p.Project.Services {
		s := ServiceChange{Name: one.Name, compose: &one, existing: removed[one.App.Name], canShareMounts: p.canShareMounts(one, p.currentImage(one))}
		s.Want.DesiredState, _ = p.desiredState(one, p.currentImage(one))
		p.Services = append(p.Services, s)
		delete(removed, one.App.Name)
	}

	for _, before := range removed.Sorted() {
		s := ServiceChange{Name: before.Name, existing: before}
		s.Want.App.AppSpec = renderer.AppSpec{Name: before.Observed.Name, Type: compose.AppType, Owner: p.Input.Name}
		s.Want.Rollout = p.Policy
		p.Services = append(p.Services, s)
	}

	for n, s := range p.Services {
		s.Want.Expected = p.runningBuild(s)
		p.Services[n] = p.withPlan(s)
	}
}

// runningBuild returns the build that the stack already runs for the image name of s, so that the service keeps that build even if the tag has moved.
// The build may come from another service with the same image.
func (c Change) runningBuild(s ServiceChange) plan.Expected {
	if c.usesRestorePoint() {
		return plan.Expected{}
	}

	for _, other := range append([]*Service{s.existing}, c.privateState.Services.Sorted()...) {
		if other == nil || other.Image != s.Want.App.Image {
			continue
		}
		if i := other.Observed.First(); i != nil {
			return plan.Expected{Fingerprint: i.Tags.Image, Digest: i.Tags.Digest}
		}
		return plan.Expected{Digest: other.ImageInfo.Digest}
	}
	return plan.Expected{}
}

// withPlan computes s.Plan from s.Want and the service's existing instances, and returns the updated s.
func (c Change) withPlan(s ServiceChange) ServiceChange {
	s.Want.RestorePoint = c.RestorePoint
	s.Want.Prior = plan.Prior{New: s.observed().First() == nil, Replaced: c.Replaced, App: s.observed(), RestorePoint: c.RestorePoint}
	// A return to a restore point happens only if the argument differs from its prior value. The two are equal for a new or freshly imported stack, so
	// that a restore_point that was left in the configuration doesn't rewind its data.
	if c.wasApplied() {
		s.Want.Prior.RestorePoint = c.priorState.RestorePoint
	}
	if s.existing != nil {
		s.Want.Ended = s.existing.Ended
		s.Want.Prior.Version = s.existing.Version
	}

	rendered, _ := plan.RenderChange(ServiceKind, s.Want) // rendering never fails for the generic App types
	s.Plan = plan.Decide(ServiceKind, s.Want, s.observed(), rendered)
	return c.applyStopped(s)
}

// passOnStrategy copies the stack's strategy into the request of each service. Services that get a rolling update are planned again, because their
// steps differ. It also warns if a requested rolling update is not possible.
func (p *planner) passOnStrategy() {
	rolls := p.Strategy.Kind == plan.StackRolling
	for n, s := range p.Services {
		s.Want.Stack = p.Strategy.Kind
		// There are two exceptions. In a rolling update, a service that keeps its instances is updated in place. And a service that can move to other
		// nodes without downtime is rolled, whatever the stack's strategy is.
		if rolls && !s.changesReplicas() {
			s.Want.Stack = plan.StackInPlace
		}
		if s.movesWithoutDowntime {
			s.Want.Stack = plan.StackRolling
		}
		s.Want.KeepsRunning = p.keepsRunning(s)
		s.Want.StaysOpen = s.Want.KeepsRunning && !p.closesPorts(s)
		s.Want.Role, s.Want.MeetsNewImage = p.roleOf(s), p.meetsNewImage(s)
		s.Want.RootDisk = p.rootDiskOf(s) // whether a rollback also resets the root disk
		if isRolled := s.Want.StartsFirst(); isRolled {
			s = p.withPlan(s)
		}
		p.Services[n] = s
	}

	isRefused := func(s ServiceChange) bool { return s.changesReplicas() && s.asksToRoll() && !p.onlyChangesNodes(s) }
	if !rolls && p.priorState != nil && slices.ContainsFunc(p.Services, isRefused) {
		p.Warnings.Addf("Update doesn't roll", "the replicas are not replaced one by one, because %s.", p.whyNotRolling())
	}
}
