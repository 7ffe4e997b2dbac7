package volume

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// While a stack moves to another node, both nodes have a volume of the same name. The one that doesn't hold the stack's data is called a shadow. This
// file reads the facts from the server that tell the two apart; move_states.go contains the rules.

// classify returns each volume with its MoveState. It sends no requests to a standalone server, where nothing can move between nodes.
func (s *Store) classify(ctx context.Context, all []Stored) (classified []Classified, err error) {
	// A stack's volumes are abandoned if their node was offline when an apply started the stack elsewhere.
	var abandoned []inventory.Abandoned
	if slices.ContainsFunc(all, func(v Stored) bool { return v.Node != "" }) {
		abandoned, err = inventory.ReadAbandoned(ctx, s.Incus)
	}
	var project inventory.Project
	if err == nil && slices.ContainsFunc(all, func(v Stored) bool { return v.Config[app.KeyMove] != "" }) {
		project, err = inventory.ReadProject(ctx, s.Incus, inventory.NoStates)
	}
	if err != nil {
		return nil, err
	}

	committed := map[string]bool{} // by rollout ID; a move takes effect when its rollout is committed
	for _, raw := range project.Instances {
		id := raw.Config[app.KeyCommitted]
		committed[id] = id != ""
	}
	for _, v := range all {
		classified = append(classified, Classified{v, stateOf(v, all, abandoned, committed)})
	}
	return classified, nil
}

// withoutShadows returns the volumes in all that hold current data.
func (s *Store) withoutShadows(ctx context.Context, all []Stored) (data []Stored, err error) {
	classified, err := s.classify(ctx, all)
	for _, v := range classified {
		if v.HasData() {
			data = append(data, v.Stored)
		}
	}
	return data, err
}

// OfStack returns all volumes in local pools that belong to a stack or to its Apps, with their states. Unlike other lists, it includes shadows, log
// volumes, and spares (volumes that are kept for the snapshots of restore points).
func (s *Store) OfStack(ctx context.Context, stack string, apps []string) ([]Classified, error) {
	pools, err := fleet.Pools(ctx, s.Incus, s.KnownPools...)
	if err != nil {
		return nil, err
	}

	isOwn := func(v Stored) bool {
		common := v.Config[app.KeyStack] == stack && v.Name == stack+"-"+v.Config[app.KeyVolume]
		ofReplica := slices.Contains(apps, v.Config[app.KeyApp]) && (v.isLog() || strings.HasPrefix(v.Name, v.Config[app.KeyApp]+"-"))
		return common || ofReplica
	}

	var found []Stored
	for _, pool := range pools {
		all, err := s.allInPool(ctx, pool.Name, incus.AllNames)
		if err != nil {
			return nil, err
		}
		for _, v := range all {
			isSpare := slices.ContainsFunc(all, func(other Stored) bool { return v.IsSpareOf(other.Name) && isOwn(other) })
			if isInLocalPool := v.Node != ""; isInLocalPool && (isOwn(v) || isSpare) {
				found = append(found, v)
			}
		}
	}
	return s.classify(ctx, found)
}

// IsLog reports whether the volume contains the log of a replica rather than data.
func (j Classified) IsLog() bool { return j.isLog() }

// IsMountedBy reports whether an instance mounts v itself, rather than a volume of the same name on another node.
func (v Stored) IsMountedBy(raw incus.Instance) bool {
	mounts := slices.Collect(maps.Values(inventory.MountsOf(raw.Devices)))
	return raw.Location == v.Node && slices.Contains(mounts, inventory.Mount{Volume: v.Name, Pool: v.Pool})
}
