// Package move takes a stack to another node: with its volumes, or without them if their node is lost. Package operation calls it, with the locks.
//
// An apply takes these steps, which move.go and fence.go have. Each does nothing if it isn't needed.
//
//	Abandon   gives up what the stack has on an offline or evacuated node
//	Retire    deletes the abandoned copies whose nodes answer
//	GiveUp    ends an interrupted move whose old node is lost
//	End       ends any other interrupted move
//	Begin     copies the volumes while the stack runs
//	Complete  copies the rest while it is stopped. The commit of the rollout then makes the copies count.
//	End       deletes the sources, or sets the copies aside after a rollback
//	Reclaim   undoes Abandon if the stack could not start elsewhere
//
// server/volume/move_states.go has the states of the volumes, and what may be deleted in each. All that reads volumes needs them.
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
	Apps  []string // its services
	Pools []string // to search if the client can't list all pools

	To       string                // the node that gets its volumes; empty if they stay
	Abandons []inventory.Abandoned // the copies that it leaves on offline nodes
	Retires  []inventory.Abandoned // those that an earlier apply has left, and whose nodes are back or gone
}

// GiveUp ends an interrupted move whose old node is lost, so that a restore can have the names of the volumes.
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
	if len(warnings) > 0 {
		warnings = append(warnings, app.Warning{Title: "Newer data than the backup", Text: "an interrupted move has left volumes on another node, " +
			"which may have data that the backup lacks. They are kept as old-NAME-TIME. Look at them before you delete them."})
	}
	return warnings, err
}

func mountsShadow(raw incus.Instance, all []volume.Classified) bool {
	return slices.ContainsFunc(all, func(v volume.Classified) bool { return !v.HasData() && v.IsMountedBy(raw) })
}

// End deletes or sets aside what a move has left on the node that the stack doesn't use.
func (m Move) End(ctx context.Context, e *rollout.Engine) (warnings app.Warnings, err error) {
	nodes, err := fleet.Read(ctx, e.Incus)
	if err != nil {
		return nil, err
	}

	store := reporting(e, m.Pools, &warnings)
	err = retry.WhileTemporary(ctx, e.Clock, func() error {
		all, err := store.OfStack(ctx, m.Stack, m.Apps)
		if err != nil {
			return err
		}
		return store.EndMove(ctx, slices.DeleteFunc(all, func(v volume.Classified) bool { return mustWait(v, nodes.Offline()) }))
	})
	return warnings, err
}

// mustWait reports whether the end of a move leaves a volume to a later apply.
func mustWait(v volume.Classified, offline []string) bool {
	if slices.Contains(offline, v.Node) {
		return true
	}

	// Instances may run on it until a rollback has deleted them.
	return v.State == volume.Diverged && len(v.UsedBy) > 0
}

// Copies is the volumes on their way.
type Copies struct {
	transfer *volume.Transfer
	Warnings app.Warnings
}

// Begin makes the first copies while the stack runs. Its result is nil if no volume moves.
func (m Move) Begin(ctx context.Context, e *rollout.Engine) (*Copies, error) {
	if m.To == "" {
		return nil, nil
	}

	c := &Copies{}
	store := reporting(e, m.Pools, &c.Warnings)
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

// leavingFor returns the volumes that a move to a node copies.
func leavingFor(node string, all []volume.Classified) (leaving []volume.Stored) {
	for _, v := range all {
		if v.HasData() && !v.IsLog() && v.Node != node {
			leaving = append(leaving, v.Stored)
		}
	}
	return leaving
}

// Complete is volume.Transfer.Complete.
func (c *Copies) Complete(ctx context.Context, rollout string) error {
	return c.transfer.Complete(ctx, rollout)
}

// EndForDestroy ends moves and abandoned copies while the instances still tell which volumes have the data.
func EndForDestroy(ctx context.Context, e *rollout.Engine, stack string, seen []inventory.App) (app.Warnings, error) {
	onCluster := slices.ContainsFunc(seen, func(a inventory.App) bool { return len(a.Nodes) > 0 })
	if !onCluster {
		return nil, nil
	}

	copies, err := inventory.ReadAbandoned(ctx, e.Incus)
	if err != nil {
		return nil, err
	}
	m := Move{Stack: stack, Retires: slices.DeleteFunc(copies, func(a inventory.Abandoned) bool { return a.Stack != stack })}
	for _, a := range seen {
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

// WithVolumeHelper returns an engine that writes to volumes also while two nodes have them, as during a move, or beside an abandoned copy.
func WithVolumeHelper(e *rollout.Engine, services []plan.Request) *rollout.Engine {
	like := func(ctx context.Context) (toolbox.Host, error) { return e.HostLike(ctx, services) }

	with := *e
	with.Incus = e.Incus.UseTarget("").WithVolumeHelper(toolbox.VolumeHelper(e.Instances(), like))
	return &with
}

// reporting returns the volumes of the project, whose warnings it adds to a list.
func reporting(e *rollout.Engine, pools []string, warnings *app.Warnings) *volume.Store {
	store := e.Volumes(pools)
	store.Warn = func(title, format string, args ...any) {
		*warnings = append(*warnings, app.Warningf(title, format, args...))
	}
	return store
}
