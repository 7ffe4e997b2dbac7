// Package move moves a stack to another node of a cluster: with its volumes, or without them if their node is lost. Its caller, package operation, holds
// the locks.
//
// An apply takes the following steps, each of which does nothing if it isn't needed. An abandoned copy is the set of instances and volumes that a stack
// left on an unavailable node when it was started elsewhere. Any other "copy" is the duplicate of a volume that a move makes on the new node.
//
//	Abandon   gives up the stack's instances and volumes on an offline or evacuated node
//	Retire    deletes the abandoned copies whose nodes are back
//	GiveUp    cleans up after an interrupted move whose old node is lost
//	End       cleans up after any other interrupted move
//	Begin     copies the volumes while the stack runs
//	Complete  copies the remaining changes while the stack is stopped; the copies become its data when the rollout commits
//	End       deletes the source volumes, or after a rollback keeps the copies under other names
//	Reclaim   undoes Abandon if the stack could not start elsewhere
//
// The states of a moving volume, and what may be deleted in each state, are defined in server/volume/move_states.go, because all code that reads volumes
// needs them.
package move

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Move describes how an apply changes the nodes of a stack.
type Move struct {
	Stack string
	Apps  []string // the App names of the stack's services
	Pools []string // the storage pools to search if the client can't list all pools

	To        string                // the node that the volumes move to; empty if they stay
	ToAbandon []inventory.Abandoned // the instances and volumes that this apply abandons on offline nodes
	ToRetire  []inventory.Abandoned // those that an earlier apply abandoned, and whose nodes are back or removed from the cluster
}

// GiveUp cleans up after an interrupted move whose old node is lost. It deletes the instances that mount the unfinished copies and then calls End, so that
// a restore from a backup can use the names of the volumes.
func (m Move) GiveUp(ctx context.Context, e *rollout.Engine) (app.Warnings, error) {
	all, err := e.Volumes(m.Pools).OfStack(ctx, m.Stack, m.Apps)
	if err != nil {
		return nil, err
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}

	for _, raw := range project.OfOwner(m.Stack) {
		if !mountsShadow(raw, all) {
			continue
		}
		if err := stopAndDelete(ctx, e, raw); err != nil {
			return nil, err
		}
	}

	warnings, err := m.End(ctx, e)
	if keptVolumes := len(warnings) > 0; keptVolumes { // End warns about the volumes that it keeps
		warnings = append(warnings, app.Warning{Title: "Newer data than the backup", Text: "an interrupted move has left volumes on another node, " +
			"which may have data that the backup lacks. They are kept as old-NAME-TIME. Look at them before you delete them."})
	}
	return warnings, err
}

// mountsShadow reports whether an instance mounts a shadow: a volume that has the name of one of the stack's volumes but doesn't hold its current data,
// such as an unfinished copy.
func mountsShadow(raw incus.Instance, all []volume.Classified) bool {
	return slices.ContainsFunc(all, func(v volume.Classified) bool { return !v.HasData() && v.IsMountedBy(raw) })
}

// End cleans up the volumes that a move has left on the node that the stack doesn't use. It deletes them, or keeps them under other names.
func (m Move) End(ctx context.Context, e *rollout.Engine) (warnings app.Warnings, err error) {
	nodes, err := fleet.Read(ctx, e.Incus)
	if err != nil {
		return nil, err
	}

	store := storeWithWarnings(e, m.Pools, &warnings)
	err = retry.WhileTemporary(ctx, e.Clock, func() error {
		all, err := store.OfStack(ctx, m.Stack, m.Apps)
		if err != nil {
			return err
		}
		return store.EndMove(ctx, slices.DeleteFunc(all, func(v volume.Classified) bool { return mustWait(v, nodes.Offline()) }))
	})
	return warnings, err
}

// mustWait reports whether End has to leave a volume for a later apply to clean up.
func mustWait(v volume.Classified, offline []string) bool {
	if slices.Contains(offline, v.Node) {
		return true
	}

	// A Diverged volume is the copy of a move that never committed. Instances may keep running on it until a rollback has deleted them.
	return v.State == volume.Diverged && len(v.UsedBy) > 0
}

// Copies represents the volumes that are being copied to the new node.
type Copies struct {
	transfer *volume.Transfer
	Warnings app.Warnings
}

// Begin makes the initial copy of the volumes while the stack runs. It returns nil if m.To is empty.
func (m Move) Begin(ctx context.Context, e *rollout.Engine) (*Copies, error) {
	if m.To == "" {
		return nil, nil
	}

	c := &Copies{}
	store := storeWithWarnings(e, m.Pools, &c.Warnings)
	all, err := store.OfStack(ctx, m.Stack, m.Apps)
	if err != nil {
		return nil, err
	}

	c.transfer, err = store.TransferTo(ctx, m.Stack, m.To, leavingFor(m.To, all))
	if err != nil {
		return nil, err
	}
	return c, c.transfer.CopyAhead(ctx)
}

// leavingFor returns the volumes that a move to the given node has to copy: those on other nodes that hold the current data, except log volumes.
func leavingFor(node string, all []volume.Classified) (leaving []volume.Stored) {
	for _, v := range all {
		if v.HasData() && !v.IsLog() && v.Node != node {
			leaving = append(leaving, v.Stored)
		}
	}
	return leaving
}

// Complete copies the changes since Begin. All instances must be stopped. The copies become the stack's data when the rollout with the given ID commits.
func (c *Copies) Complete(ctx context.Context, rollout string) error {
	return c.transfer.Complete(ctx, rollout)
}

// EndForDestroy cleans up unfinished moves and abandoned copies before a stack is destroyed. It must run first, because the instances are needed to
// determine which volumes hold the data.
func EndForDestroy(ctx context.Context, e *rollout.Engine, stack string, observed []inventory.App) (app.Warnings, error) {
	onCluster := slices.ContainsFunc(observed, func(a inventory.App) bool { return len(a.Nodes) > 0 })
	if !onCluster {
		return nil, nil
	}

	copies, err := inventory.ReadAbandoned(ctx, e.Incus)
	if err != nil {
		return nil, err
	}
	m := Move{Stack: stack, ToRetire: slices.DeleteFunc(copies, func(a inventory.Abandoned) bool { return a.Stack != stack })}
	for _, a := range observed {
		m.Apps = append(m.Apps, a.Name)
		m.Pools = append(m.Pools, a.MountedPools()...)
	}

	retired, err := m.Retire(ctx, e)
	if err != nil {
		return retired, err
	}
	ended, err := m.End(ctx, e)
	return append(retired, ended...), err
}

// WithVolumeHelper returns an engine that can write to a volume even while two nodes have a volume of that name, as they do during a move or while an
// abandoned copy exists. The engine then writes through a temporary container that mounts the volume; see incus.VolumeHelper.
func WithVolumeHelper(e *rollout.Engine, services []plan.Request) *rollout.Engine {
	host := func(ctx context.Context) (toolbox.Host, error) { return e.ToolboxHostFor(ctx, services) }

	const noTargetNode = ""
	copied := *e
	copied.Incus = e.Incus.UseTarget(noTargetNode).WithVolumeHelper(toolbox.VolumeHelper(e.Instances(), host))
	return &copied
}

// storeWithWarnings returns a volume store that appends its warnings to the given list.
func storeWithWarnings(e *rollout.Engine, pools []string, warnings *app.Warnings) *volume.Store {
	store := e.Volumes(pools)
	store.Warn = func(title, format string, args ...any) {
		*warnings = append(*warnings, app.Warningf(title, format, args...))
	}
	return store
}
