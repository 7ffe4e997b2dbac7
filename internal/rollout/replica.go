package rollout

import (
	"context"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// stage is the progress of a replica's new instance. Each stage includes the stages before it.
type stage int

const (
	untouched stage = iota
	attempted       // the run may have created something
	created         // the instance exists
	started
	healthy  // the instance has passed its health checks
	promoted // the instance is in service
	settled  // too late to roll back: the old instance is about to be deleted
)

// replica is the state of one replica during a run.
type replica struct {
	plan.Task
	planned plan.Task // the task with the original instance names, for messages
	want    plan.Rendered
	node    string         // node of the new instance
	next    health.Subject // the new instance
	stage   stage
	todo    []plan.Step // remaining steps
	undo    []undoStep  // remaining steps of the rollback; nil before a rollback
	volumes *volume.Set
	helper  helper // temporary instance that converts the data in a major upgrade

	creation       *instance.Creation  // nil if this apply created no instance
	files          []renderer.File     // files to write to the new instance
	upstreams      inventory.Upstreams // upstream addresses in the configuration of the new instance
	deadline       time.Time           // time by which the new instance must be healthy
	healthySince   time.Time           // when the new instance last became healthy
	stopped        time.Time           // when this apply stopped the old instance; zero if it didn't
	promotedByType bool                // the App type's Promote was called, so the new instance may be the leader of its cluster
	foreign        bool                // another apply or App has taken the new instance's name
	served         bool                // the endpoint routed to the new instance before the rollback
	reloaded       bool                // the instance has reloaded its new configuration
	restored       *inventory.Instance // the old instance, once a rollback has undone a recreate update; otherwise nil
}

func (r *run) newReplica(t plan.Task) *replica {
	rep := &replica{Task: t, planned: t, want: r.plan.Rendered[t.Replica.Key], todo: t.Steps, node: r.site.NodeOf(t)}
	rep.next = health.Subject{Name: r.plan.InitialName(t), App: r.want.AppOf(t.Replica.Key)}
	if rep.creates() {
		rep.next.Run = r.id
	}
	return rep
}

// replicaOfNew returns the replica whose new instance has this name; nil for none.
func (r *run) replicaOfNew(instance string) *replica {
	for _, rep := range r.replicas {
		if rep.next.Name == instance {
			return rep
		}
	}
	return nil
}

func (rep *replica) creates() bool { return rep.Action == plan.Create || rep.Action == plan.Replace }

func (r *run) identity(rep *replica) app.Identity {
	return app.Identity{App: r.want.App.Name, Replica: rep.Replica.Key, Node: rep.node, Instance: rep.Instance, Generation: rep.Generation}
}

// needsRollback reports whether a rollback has to change the replica.
func (rep *replica) needsRollback() bool { return rep.stage != untouched && rep.stage != settled }

// expectedApp predicts the App's inventory after the run, without asking the server. It includes every instance that may exist.
func (r *run) expectedApp() inventory.App {
	a := inventory.App{Name: r.want.App.Name, Type: r.want.App.Type, Replicas: map[string]*inventory.Replica{}, Nodes: r.seen.Nodes, Groups: r.seen.Groups, Forwards: r.seen.Forwards}
	for _, rep := range r.replicas {
		one := &inventory.Replica{Active: rep.Current, Retired: rep.Discard}
		if rep.stage >= attempted {
			made := rep.next.Seen
			if made == nil {
				made = &inventory.Instance{Name: rep.next.Name, Node: rep.node, Tags: app.Tags{
					App: a.Name, Type: a.Type, Replica: rep.Replica.Key, Generation: rep.Generation, Phase: app.Candidate,
				}}
			}
			if rep.stage < promoted {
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
		if a.Replicas[key] == nil {
			a.Replicas[key] = replica
		}
	}
	return a
}

// readBack reads the App after the run, for Terraform's state. It retries errors for up to retry.ReadBackLimit.
func (r *run) readBack(ctx context.Context) (inventory.App, error) {
	ctx, stop := retry.Detached(ctx, retry.ReadBackLimit)
	defer stop()
	for {
		a, err := r.Observe(ctx, r.want.App.Name, r.lastKnown())
		if err == nil || r.Clock.Sleep(ctx, retry.RetryPause) != nil {
			return a, err
		}
	}
}
