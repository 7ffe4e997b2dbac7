package upgrade

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file prepares a major upgrade and stops the old instances. The steps that convert the data are in helper.go.

// Writer describes the replica that an upgrade replaces.
type Writer struct {
	Task    plan.Task
	App     renderer.App  // the configuration of the new instance, which rejects clients
	Want    plan.Rendered // the instance spec rendered from App
	Volumes *volume.Set
}

// Rollout is the ordinary rollout of the writer's replica. It runs the steps that are not specific to upgrades, such as creating the new instance.
type Rollout interface {
	// Post returns the request that would create the new instance. If idle is set, that instance doesn't start the software.
	Post(idle bool) incus.InstancesPost
	// Stopping records that the downtime begins.
	Stopping()
}

// Upgrade is a major upgrade in progress.
type Upgrade struct {
	Writer Writer

	app              *App
	rollout          Rollout
	standbys         []plan.Task
	helperName       string             // name of the temporary instance that upgrades copies of the data
	helperCreation   *instance.Creation // the attempt to create the helper; nil before that
	converter        renderer.Converter // converts the data in the helper
	cloneStartedAt   time.Time          // when the latest copy of the volumes began
	hasRequestedStop bool               // an old instance may have been asked to stop
}

// Begin checks that the planned upgrade is possible, and finds the writer. It changes nothing. a.Cluster is the database's cluster, not that of Incus.
func (a *App) Begin(ctx context.Context) (*Upgrade, error) {
	if a.Plan.Order == plan.Members { // the replicas form a cluster, which must be in a state in which it can safely take a new member
		const noInstanceYet = ""
		if err := a.Tolerates(ctx, a.Plan.Tasks[0].Replica.Key, noInstanceYet, renderer.StepAdd); err != nil {
			return nil, err
		}
	}
	writer, err := checkWriter(ctx, a.Cluster)
	if err != nil {
		return nil, err
	}

	// Render the writer's configuration in a form that rejects clients. AppOf has merged the replica's overrides into it, so clear Overrides to keep
	// Render from applying them again.
	withoutClients := a.Want.DesiredState
	withoutClients.App, withoutClients.Overrides = a.Upgrader.WithoutClients(withoutClients.AppOf(writer.Replica)), nil
	rendered, err := plan.Render(a.Type, withoutClients)
	if err != nil {
		return nil, err
	}

	u := &Upgrade{app: a, helperName: a.Want.App.Name + "-upgrade"}
	for _, t := range a.Plan.Tasks {
		if t.Replica.Key == writer.Replica {
			u.Writer = Writer{Task: t, App: withoutClients.App, Want: rendered[writer.Replica], Volumes: a.volumesOf(t)}
		} else {
			u.standbys = append(u.standbys, t)
		}
	}
	u.Writer.Want.Spec.Config[app.KeyUpgrade] = string(app.NewWriter)
	return u, nil
}

// volumesOf returns the volumes of a task's old instance. They are on that instance's node, because an upgrade never moves a replica.
func (a *App) volumesOf(t plan.Task) *volume.Set {
	return a.Volumes.Of(volume.Replica{Key: t.Replica.Key, Node: t.Current.Node, Generation: t.Generation, Current: t.Current})
}

// Steps returns the implementations of the plan steps that are specific to an upgrade, for r to call.
func (u *Upgrade) Steps(r Rollout) map[plan.Step]func(context.Context) error {
	u.rollout = r
	return map[plan.Step]func(context.Context) error{
		plan.PrepareUpgrade: u.prepare,
		plan.Rehearse:       u.rehearse,
		plan.StopStandbys:   u.stopStandbys,
		plan.StopWriter:     u.stopWriter,
		plan.UpgradeData:    u.upgradeData,
		plan.SuspendCluster: u.suspendCluster,
	}
}

// prepare tags the old instances with their roles, and creates the helper.
func (u *Upgrade) prepare(ctx context.Context) error {
	a := u.app
	// Delete the snapshots of earlier updates. A destroy restores a suspended instance's volumes from such snapshots, so destroying the App
	// after an interrupted upgrade would bring back stale data.
	for _, t := range a.Plan.Tasks {
		if err := a.RestorePoints.DeleteBefore(ctx, t.Current, nil); err != nil {
			return err
		}
	}

	if err := a.setRole(ctx, u.Writer.Task.Current, app.OldWriter); err != nil {
		return err
	}
	for _, t := range u.standbys {
		if err := a.setRole(ctx, t.Current, app.OldStandby); err != nil {
			return err
		}
	}
	return u.createHelper(ctx)
}

// keepVolumesAttached is the zero value of the argument with which Suspend detaches volumes. It leaves the volumes of an instance as they are.
var keepVolumesAttached instance.Volumes

// stopStandbys stops all replicas except the writer, so that the database can't fail over to one of them while the writer is stopped. It also
// suspends them, which keeps them from starting again, even after a reboot.
func (u *Upgrade) stopStandbys(ctx context.Context) error {
	if err := u.checkStillWriter(ctx); err != nil {
		return err
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	u.hasRequestedStop = true
	u.rollout.Stopping()
	a := u.app

	var group errgroup.Group // no context: even if one stop fails, the others must finish before the rollback
	for _, t := range u.standbys {
		group.Go(func() error {
			// Record the stop first, because Incus completes it even if this apply is killed.
			if err := a.tagStopping(ctx, t.Current, "true"); err != nil {
				return err
			}
			if err := a.Instances.Stop(ctx, t.Current.Name, t.Current.VM); err != nil {
				return err
			}
			return a.Instances.Suspend(ctx, t.Current.Name, a.Site.ProtectsStart, keepVolumesAttached)
		})
	}
	return group.Wait()
}

// stopWriter stops the old writer, but never by force, because that would lose data that the software has not saved yet.
func (u *Upgrade) stopWriter(ctx context.Context) error {
	if err := u.checkStillWriter(ctx); err != nil {
		return err
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()

	old := u.Writer.Task.Current
	if err := u.app.tagStopping(ctx, old, "true"); err != nil {
		return err
	}
	u.hasRequestedStop = true
	u.rollout.Stopping()
	return u.app.Instances.StopCleanly(ctx, old.Name)
}

// suspendCluster suspends the writer and checks that the standbys are still suspended. Otherwise the old and the new cluster could both
// accept writes.
func (u *Upgrade) suspendCluster(ctx context.Context) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	for _, t := range u.standbys {
		raw, _, err := u.app.Incus.GetInstance(ctx, t.Current.Name)
		if err != nil {
			return fmt.Errorf("could not read %s: %w", t.Current.Name, err)
		}
		if !inventory.IsSuspended(raw) {
			return fmt.Errorf("standby %s was started outside this apply, so it may have data that the upgraded instance lacks", raw.Name)
		}
	}
	return u.app.Instances.Suspend(ctx, u.Writer.Task.Current.Name, u.app.Site.ProtectsStart, keepVolumesAttached)
}

// checkStillWriter returns an error if the writer has changed or can no longer be upgraded. Either can happen during a long rehearsal.
func (u *Upgrade) checkStillWriter(ctx context.Context) error {
	writer, err := findWriter(ctx, u.app.Cluster)
	if err == nil && writer.Instance != u.Writer.Task.Current.Name {
		err = fmt.Errorf("the primary changed to %s while the upgrade was being prepared", writer.Instance)
	}
	return err
}
