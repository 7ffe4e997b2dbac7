package deploy

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// This file takes the volumes of a stack to another node; see volume.Transfer.

// Move is a transfer of the volumes that is under way.
type Move struct {
	transfer *volume.Transfer
	Warnings []plan.Warning
}

// BeginMove makes the first copies while the stack runs. Its result is nil if no volume moves.
func (s Stack) BeginMove(ctx context.Context, e *rollout.Engine) (*Move, error) {
	if s.MovesTo == "" {
		return nil, nil
	}
	m := &Move{}
	store := reporting(e, s.Pools, &m.Warnings)
	all, err := store.OfStack(ctx, s.Network.Owner, s.apps())
	if err != nil {
		return nil, err
	}
	m.transfer, err = store.TransferTo(ctx, s.MovesTo, Leaving(all, s.MovesTo))
	if err != nil {
		return nil, err
	}
	return m, m.transfer.CopyAhead(ctx)
}

// Leaving returns the volumes that a move to a node copies.
func Leaving(all []volume.Judged, node string) (leaving []volume.Stored) {
	for _, v := range all {
		if v.HasData() && !v.IsLog() && v.Node != node {
			leaving = append(leaving, v.Stored)
		}
	}
	return leaving
}

// Complete is volume.Transfer.Complete.
func (m *Move) Complete(ctx context.Context, rollout string) error {
	return m.transfer.Complete(ctx, rollout)
}

// WithDoor returns an engine that writes to the volumes of the stack also while two nodes have them: during a move, and beside an abandoned copy.
func (s Stack) WithDoor(e *rollout.Engine) *rollout.Engine {
	with := *e
	like := func(ctx context.Context) (toolbox.Place, error) { return e.PlaceLike(ctx, s.Services) }
	with.Incus = e.Incus.UseTarget("").WithVolumeDoor(toolbox.Door(e.Instances(), like))
	return &with
}

func (s Stack) apps() (names []string) {
	for _, want := range s.Services {
		names = append(names, want.App.Name)
	}
	return names
}

// Settle deletes or sets aside what a move has left on the node that the stack doesn't use.
func (s Stack) Settle(ctx context.Context, e *rollout.Engine) ([]plan.Warning, error) {
	if !s.OnCluster {
		return nil, nil
	}
	return settle(ctx, e, s.Network.Owner, s.apps(), s.Pools)
}

// GiveUpMove ends an interrupted move whose old node is lost, so that a restore can have the names of the volumes.
func (s Stack) GiveUpMove(ctx context.Context, e *rollout.Engine) ([]plan.Warning, error) {
	all, err := e.Volumes(s.Pools).OfStack(ctx, s.Network.Owner, s.apps())
	if err != nil {
		return nil, err
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	for _, raw := range project.OfOwner(s.Network.Owner) {
		if !slices.ContainsFunc(all, func(v volume.Judged) bool { return !v.HasData() && v.IsMountedBy(raw) }) {
			continue
		}
		if err := e.Instances().Stop(ctx, raw.Name, false); err != nil {
			return nil, fmt.Errorf("could not stop %s: %w", raw.Name, err)
		}
		if err := e.Instances().Discard(ctx, raw.Name); err != nil {
			return nil, err
		}
	}
	warnings, err := s.Settle(ctx, e)
	if len(warnings) > 0 {
		warnings = append(warnings, plan.Warning{Title: "Newer data than the backup", Text: "an interrupted move has left volumes on another node, " +
			"which may have data that the backup lacks. They are kept as old-NAME-TIME. Look at them before you delete them."})
	}
	return warnings, err
}

func settle(ctx context.Context, e *rollout.Engine, stack string, apps, pools []string) (warnings []plan.Warning, err error) {
	nodes, err := fleet.Read(ctx, e.Incus)
	if err != nil || nodes.Mode != fleet.Cluster {
		return nil, err
	}
	store := reporting(e, pools, &warnings)
	err = retry.WhileTemporary(ctx, e.Clock, func() error {
		all, err := store.OfStack(ctx, stack, apps)
		if err != nil {
			return err
		}
		return store.Settle(ctx, slices.DeleteFunc(all, func(v volume.Judged) bool {
			mayRun := v.Fate == volume.Diverged && len(v.UsedBy) > 0 // until a rollback has deleted its instances
			return mayRun || slices.Contains(nodes.Offline(), v.Node)
		}))
	})
	return warnings, err
}

// SettleForDestroy ends moves and abandoned copies while the instances still tell which volumes have the data.
func SettleForDestroy(ctx context.Context, e *rollout.Engine, stack string, seen []inventory.App) ([]plan.Warning, error) {
	var apps, pools []string
	for _, a := range seen {
		apps = append(apps, a.Name)
		pools = append(pools, a.MountedPools()...)
	}
	if !slices.ContainsFunc(seen, func(a inventory.App) bool { return len(a.Nodes) > 0 }) {
		return nil, nil
	}
	copies, err := inventory.ReadAbandoned(ctx, e.Incus)
	if err != nil {
		return nil, err
	}
	retired, err := Retire(ctx, e, slices.DeleteFunc(copies, func(a inventory.Abandoned) bool { return a.Stack != stack }), pools)
	if err != nil {
		return retired, err
	}
	settled, err := settle(ctx, e, stack, apps, pools)
	return append(retired, settled...), err
}
