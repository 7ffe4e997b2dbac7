package plan

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file has the steps that change one replica, and chooses among them. The names say how two instances take turns, and differ from the words that
// a plan shows (Strategy), because several of those words share their steps. A "cluster" is formed by the replicas of one App.

// Steps has the steps that change one replica, and those that undo the change.
type Steps struct {
	Forward Sequence
	Back    []Step // roll back Forward, no matter how far it got before Committing
}

// Has reports whether a successful rollout includes the step.
func (s Steps) Has(step Step) bool { return s.Forward.Has(step) }

var (
	// inPlace updates or starts an existing instance.
	inPlace = Steps{
		Forward: Sequence{Preparing: {ResizeVolumes}, Starting: {RestoreName, Reload, VerifyReload, Configure, StartStopped}},
		Back:    []Step{ReloadPrevious, ConfigurePrevious},
	}
	// creation creates the first instance of a replica.
	creation = Steps{
		Forward: Sequence{Preparing: {PrepareVolumes, CreateInstance}, Starting: {StartInstance}, Checking: {JoinCluster, GetHealthy}, Promoting: {Promote}},
		Back:    []Step{WithdrawNew, DrainNew, HaltNew, KeepData, RestoreFound, DeleteNew},
	}
	// creationOnData is creation for a replica that may inherit the volumes of a deleted App or instance.
	creationOnData = Steps{Forward: creation.Forward.With(Preparing, PrepareVolumes, SnapshotFound, CreateInstance), Back: creation.Back}
	// formation is creation for the first members of a cluster.
	formation = Steps{Forward: creation.Forward, Back: slices.Concat(creation.Back, []Step{DeleteVolumes})}
	// sideBySide starts the new instance while the old one serves, and switches traffic once the new one is healthy.
	sideBySide = Steps{
		Forward: Sequence{
			Preparing: {PrepareVolumes, CreateInstance}, Starting: {StartInstance}, Checking: {GetHealthy}, Promoting: {Promote},
			Switching: {SwitchTraffic}, Settling: {Settle, DrainOld, StopOld}, Committing: {DeleteOld},
		},
		Back: []Step{Demote, StartOld, RouteBack, DrainNew, HaltNew, DeleteNew},
	}
	// sideBySideInStack is sideBySide for a service of a stack. A proxy keeps its connections to the old instance, so the new instance gets traffic only
	// after DrainOld. That is why Settle, which checks that it stays healthy, comes later than in sideBySide.
	sideBySideInStack = Steps{Forward: sideBySide.Forward.With(Settling, DrainOld, Settle, StopOld), Back: sideBySide.Back}
	// sideBySideRenamed is sideBySide for an instance with a stable name. It stops both instances, because Incus can't rename a running
	// instance.
	sideBySideRenamed = Steps{
		Forward: Sequence{
			Preparing: {PrepareVolumes, CreateInstance, StartInstance, GetHealthy, StopNew}, Stopping: {RouteAway, StopOld}, Renaming: {RenameNew},
			Starting: {StartInstance}, Checking: {GetHealthy}, Promoting: {Promote}, Switching: {SwitchTraffic}, Settling: {Settle}, Committing: {DeleteOld},
		},
		Back: stopFirst.Back,
	}
	// stopFirst stops the old instance before the new one starts. It creates the new instance beforehand, which shortens the downtime.
	stopFirst = Steps{
		Forward: Sequence{
			Preparing: {PrepareMove, PrepareVolumes, CreateInstance}, Stopping: {RouteAway, StopOld}, Releasing: {SnapshotOld, SuspendOld},
			Renaming: {RenameNew}, Starting: {StartInstance}, Checking: {JoinCluster, GetHealthy}, Promoting: {Promote},
			Switching: {SwitchTraffic}, Settling: {Settle}, Committing: {DeleteOld},
		},
		Back: []Step{Demote, WithdrawNew, DrainNew, HaltNew, KeepData, ReleaseNew, RestoreData, ResumeOld, RouteToOld, DeleteSnapshot, DeleteNew},
	}
	// stopFirstCreateLate creates the new instance after the old one has stopped. This is necessary if both can't have their devices at the same
	// time, or if a volume has to be copied.
	stopFirstCreateLate = Steps{
		Forward: stopFirst.Forward.With(Preparing, PrepareMove, PrepareVolumes, CopyAhead).
			With(Releasing, SnapshotOld, CopyOld, SuspendOld).
			With(Renaming, CreateInstance, RenameNew),
		Back: stopFirst.Back,
	}
	// memberExchange is for the strategies Drain and Quorum: the new instance joins the old one's cluster.
	memberExchange = Steps{
		Forward: Sequence{
			Preparing: {CheckCluster, PrepareVolumes, CreateInstance}, Starting: {StartInstance}, Checking: {JoinCluster, GetHealthy}, Promoting: {Promote},
			Switching: {SwitchTraffic}, Settling: {Settle}, Committing: {DrainOld, RemoveOldMember, DeleteOld, DeleteOldVolumes},
		},
		Back: []Step{Demote, HandBack, RouteBack, DrainNew, RemoveMember, HaltNew, RestoreFound, DeleteNew, DeleteVolumes},
	}
	// memberExchangeWithLeader is memberExchange for a cluster with a leader. Dependent Apps get the addresses of both instances first,
	// because either can be the leader.
	memberExchangeWithLeader = Steps{
		Forward: memberExchange.Forward.With(Promoting, AnnounceNew, Promote),
		Back:    slices.Insert(slices.Clone(memberExchange.Back), slices.Index(memberExchange.Back, HandBack), AnnounceOld),
	}
	// addition adds a member to an existing cluster.
	addition = Steps{Forward: memberExchange.Forward.With(Committing), Back: memberExchange.Back}
)

// Order specifies how the steps of an App's replicas are interleaved.
type Order int

// The orders.
const (
	Together   Order = iota // all replicas finish Forward before any of them commits
	OneAtATime              // each replica commits before the next one stops
	Members                 // like OneAtATime, but in the order that the App's cluster requires
)

func orderOf(class app.Class) Order {
	switch {
	case class.AllowsRolling(): // the replicas form a cluster, which each new instance joins
		return Members
	case class.Atomic(): // old and new instances can run side by side, and one failure rolls back all replicas
		return Together
	}
	return OneAtATime // the old instance must stop before the new one starts
}

// Findings are the facts about a task that only the apply knows. A plan assumes the zero value.
type Findings struct {
	VolumesChangeNode  bool // the new instance attaches a volume of the old one on another node
	JoinsExistingGroup bool // a joint rollout adds the replica to Apps that already have instances
}

// StepsOf returns the steps for a task. They are empty if the task neither creates, replaces, updates nor starts an instance.
func (p Plan) StepsOf(t Task, found Findings) Steps {
	steps := p.ownSteps(t, found)
	if p.Joint {
		steps = steps.forJointRollout()
	}
	if t.Action == Create && found.JoinsExistingGroup { // there is a version to roll back to, so the new instance is monitored like any other
		steps.Forward = steps.Forward.With(Settling, Settle)
	}
	return steps
}

// ownSteps returns the steps for a task outside a joint rollout.
func (p Plan) ownSteps(t Task, found Findings) Steps {
	switch {
	case t.Action == Update, t.Action == Start:
		return inPlace
	case t.Action == Create:
		return p.creationSteps(p.Forming)
	case t.Action != Replace, p.Strategy == Refused:
		return Steps{}
	case p.Strategy == MajorUpgrade:
		return p.upgradeSteps()
	}

	// Two instances can't have the same fixed address, a volume that moves is only complete once the old instance has stopped, and pools such as
	// Ceph RBD attach a volume on only one node.
	_, hasFixedAddresses := app.WithoutAddresses(p.Rendered[t.Replica.Key].Spec.Devices)
	movesData := len(t.Data) > 0
	if p.Order == OneAtATime && (hasFixedAddresses || movesData || found.VolumesChangeNode) {
		return stopFirstCreateLate
	}
	return p.replacementSteps()
}

// creationSteps returns the steps for a replica that has no instance. forming reports whether its cluster has yet to be formed.
func (p Plan) creationSteps(forming bool) Steps {
	switch {
	case p.Order == Members && forming:
		return formation
	case p.Order == Members:
		return addition
	case p.Order == OneAtATime:
		return creationOnData
	}
	return creation
}

// replacementSteps returns the usual steps for a replica whose instance is replaced.
func (p Plan) replacementSteps() Steps {
	switch {
	case p.Class == app.Asymmetric: // a cluster with a leader
		return memberExchangeWithLeader
	case p.Order == Members:
		return memberExchange
	case p.Order == OneAtATime:
		return stopFirst
	case p.StableNames: // the new instance takes over the old one's name
		return sideBySideRenamed
	case p.startsFirst:
		return sideBySideInStack
	}
	return sideBySide
}

// Disposition specifies what happens to a replica's old instance after a rollback.
type Disposition int

// The dispositions. Each one needs fewer rollback steps than the one before it.
const (
	Serves  Disposition = iota // the rollback returns the instance to service
	Waits                      // a later step of the same apply starts or replaces the instance
	Removed                    // the same apply removes the replica
)

// UndoSteps returns the steps that roll back a replica after an interrupted apply. old is the replica's active instance, or nil. The interrupted
// apply may have used a different strategy than p, so the state of old takes precedence over p.
func (p Plan) UndoSteps(old *inventory.Instance, disposition Disposition) []Step {
	steps := p.replacementSteps()
	switch {
	case old == nil:
		// The interrupted apply was creating the replica. If p reuses none of that apply's instances (Task.Candidate), a half-formed cluster is deleted
		// as a whole. Otherwise the cluster stays, so the rollback must remove the member from it, as after an addition.
		steps = p.creationSteps(p.Forming && !slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.Candidate != nil }))
	case old.Suspended: // only a recreate update suspends the old instance
		steps = stopFirst
	}
	isUnnecessary := func(s Step) bool { return disposition > stepInfos[s].upTo } // upTo is the last disposition that needs the step
	return slices.DeleteFunc(slices.Clone(steps.Back), isUnnecessary)
}
