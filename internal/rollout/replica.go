package rollout

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// progress says how far a replica's new instance has come. Each value includes those before it.
type progress int

const (
	untouched progress = iota
	attempted          // the run may have created something
	created            // the instance exists
	started
	healthy   // the instance has passed its health checks
	promoted  // the instance is in service
	committed // too late to roll back
)

// replica is the state of one replica during a run.
type replica struct {
	plan.Task
	planned    plan.Task // the task with the original instances, for messages
	want       plan.Rendered
	node       string // node of the new instance
	spot       plan.Placement
	next       health.Monitored // the new instance
	volumes    *volume.Set
	admittedAs string        // the name under which admitNew has admitted the new instance
	log        logs.Volume   // of the new instance
	point      restore.Point // with the data of the old instance
	found      restore.Point // with the data that a first instance has found; see app.KeyFound

	reached   progress
	todo      plan.Sequence // the remaining steps
	requested sentRequests

	deadline  time.Time         // time by which the new instance must be healthy
	stopped   time.Time         // when the downtime began; zero if this apply hasn't stopped the old instance
	handover  time.Duration     // see app.KeyHandover; zero if this apply tells nothing about later ones
	restarted *health.Monitored // the instance that stays, once the rollout has started it again
	paused    bool              // it keeps its instance, which a joint rollout may have stopped
	isHeld    bool              // the instance that serves afterwards may have launcher.HoldKey
	isFinal   bool              // clients may have written to the new instance, so it is not rolled back
	onExit    func()            // is called early in a stop of the old instance, when its program has ended; optional

	// startsUnchecked is set if the kept instance can't be healthy before clients are let in. checkHeldOut checks it then.
	startsUnchecked bool

	// The steps are the methods of these parts, each of which keeps the state that is its own. actions maps a step to its method.
	creation  *creation
	gating    *gating
	indexes   *indexCheck
	promotion *promotion
	old       *predecessor
	member    *membership
	inPlace   *inPlaceUpdate
	actions   map[plan.Step]func(context.Context) error
}

// addReplicas sets r.replicas. nodes has the chosen node of each new instance that isn't pinned to one.
func (r *run) addReplicas(nodes map[string]string) {
	r.replicas = nil
	for _, t := range r.plan.Tasks {
		key := t.Replica.Key
		rep := &replica{Task: t, planned: t, want: r.plan.Rendered[key], node: cmp.Or(r.site.NodeOf(t), nodes[key])}
		rep.bindSteps(r)
		rep.spot = r.spots[key]
		rep.next = health.Monitored{Name: r.plan.InitialName(t), App: r.want.AppOf(key)}
		rep.volumes = r.volumes.OfTask(r.seen, t, rep.node)
		if rep.Creates() {
			rep.next.CreatedByRun = r.id
		}
		if t.Action == plan.Leave && t.Current != nil && !r.want.Stopped { // an interrupted apply may have promoted it
			rep.promotion.pausesRestarts = t.Current.RestartsPaused && t.Current.Running()
		}
		found := plan.Findings{JoinsExistingGroup: r.group.isJoint() && !r.group.joint.HasNoInstances}
		if t.Steps.Has(plan.PrepareMove) {
			rep.volumes.FindMoves(t.Current)
			found.VolumesChangeNode = len(rep.volumesChangingNode()) > 0
		}
		rep.Steps = r.plan.StepsOf(t, found)
		rep.todo = rep.Steps.Forward
		r.replicas = append(r.replicas, rep)
	}
}

func (r *run) replica(key string) *replica {
	return r.replicas[slices.IndexFunc(r.replicas, func(rep *replica) bool { return rep.Replica.Key == key })]
}

func (rep *replica) identity() app.Identity {
	return app.Identity{App: rep.next.App.Name, Replica: rep.Replica.Key, Node: rep.node, Instance: rep.Instance, Generation: rep.Generation}
}

// inheritsAddress reports whether the new instance gets its address only with its name.
func (rep *replica) inheritsAddress() bool {
	return rep.spot.Address.IsValid() && rep.InheritsAddress()
}

// needsRollback reports whether a rollback has to change the replica.
func (rep *replica) needsRollback() bool { return rep.reached != untouched && rep.reached != committed }

func (rep *replica) staysInPlace() bool { return rep.Action == plan.Update || rep.Action == plan.Start }

// mayHaveRun reports whether the new instance may have been started. From then on, clients may reach it, whatever its health checks say.
func (rep *replica) mayHaveRun() bool { return rep.reached >= started || rep.requested.start }

// unfinished reports whether the replica doesn't serve its new configuration yet.
func (rep *replica) unfinished() bool {
	return (rep.Creates() && rep.reached < promoted) || (rep.staysInPlace() && len(rep.todo.All()) > 0)
}

// serving returns the instance that runs after the apply; nil if there is none, or if it has not been started yet.
func (rep *replica) serving() *inventory.Instance {
	switch rep.Action {
	case plan.Remove, plan.Skip:
		return nil
	case plan.Leave, plan.Update:
		return cmp.Or(rep.next.Seen, rep.Current)
	}
	return rep.next.Seen
}

// noteHandover measures the time since the downtime began, once, if this apply has stopped the replica as a later update would.
func (r *run) noteHandover(rep *replica, began time.Time) {
	usual := r.plan.Strategy != plan.MajorUpgrade && r.returnsTo() == "" && !rep.volumes.Moves()
	if usual && rep.handover == 0 && !rep.stopped.IsZero() && rep.planned.Current != nil && rep.planned.Current.Running() {
		rep.handover = r.Clock.Now().Sub(began)
	}
}

// stopping records that the old instance is being stopped. Call it first, because a stop can take effect even if it returns an error.
func (rep *replica) stopping(now time.Time) {
	rep.stopped = cmp.Or(rep.stopped, now)
	rep.requested.stop = true
	rep.next.IsReplicaDown = true
}

// resume records that the rollback of an interrupted apply has started the old instance again.
func (rep *replica) resume(old *inventory.Instance) {
	rep.Current = old
	if !rep.Creates() {
		rep.next.Name, rep.next.Seen = old.Name, old
	}
}

// expectedApp predicts the App's inventory after the run, without asking the server. It includes every instance that may exist.
func (r *run) expectedApp() inventory.App {
	a := inventory.App{Name: r.want.App.Name, Type: r.want.App.Type, Replicas: map[string]*inventory.Replica{}, Nodes: r.seen.Nodes, Groups: r.seen.Groups, Forwards: r.seen.Forwards}
	for _, rep := range r.replicas {
		one := &inventory.Replica{Active: rep.Current, Retired: rep.Discard}
		if rep.reached >= attempted {
			made := rep.next.Seen
			if made == nil {
				made = &inventory.Instance{Name: rep.next.Name, Node: rep.node, Tags: app.Tags{
					App: a.Name, Type: a.Type, Replica: rep.Replica.Key, Generation: rep.Generation, Phase: app.Candidate,
				}}
			}
			if rep.reached < promoted {
				one.Candidate = made
			} else {
				if rep.Current != nil {
					one.Retired = append(append([]*inventory.Instance{}, rep.Discard...), rep.Current)
				}
				one.Active = made
			}
		}
		a.Replicas[rep.Replica.Key] = one
	}
	return a
}

// lastKnown returns expectedApp plus the replicas that are only in Terraform's state. inventory.Reader uses the result for instances on
// offline nodes, because the server reports only their names.
func (r *run) lastKnown() inventory.App {
	a := r.expectedApp()
	for key, replica := range r.want.Prior.App.Replicas {
		switch expected := a.Replicas[key]; {
		case expected == nil:
			a.Replicas[key] = replica
		case expected.Active == nil && replica.Active != nil && replica.Active.Unreachable(): // it is on a drained node
			expected.Active = replica.Active
		}
	}
	return a
}

// readBack reads the App after the run, for Terraform's state. It retries errors for up to retry.ReadBackTimeout.
func (r *run) readBack(ctx context.Context) (inventory.App, error) {
	ctx, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()
	for {
		a, err := r.engine.Observe(ctx, r.want.App.Name, r.lastKnown())
		if err == nil || r.Clock.Sleep(ctx, retry.RetryDelay) != nil {
			return a, err
		}
	}
}

func (rep *replica) isPromoted() bool { return rep.reached >= promoted }
