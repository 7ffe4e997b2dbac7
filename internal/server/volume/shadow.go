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

// This file reads the states of volumes from the server; see move_states.go.

// judge sends requests only in a cluster.
func (s *Store) judge(ctx context.Context, all []Stored) (judged []Classified, err error) {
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
	committed := map[string]bool{}
	for _, raw := range project.Instances {
		id := raw.Config[app.KeyCommitted]
		committed[id] = id != ""
	}
	for _, v := range all {
		judged = append(judged, Classified{v, stateOf(v, all, abandoned, committed)})
	}
	return judged, nil
}

func (s *Store) withoutShadows(ctx context.Context, all []Stored) (data []Stored, err error) {
	judged, err := s.judge(ctx, all)
	for _, v := range judged {
		if v.HasData() {
			data = append(data, v.Stored)
		}
	}
	return data, err
}

// OfStack returns all local volumes of a stack with some Apps: also its shadows, its logs, and the spares that have restore points.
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
			isSpare := slices.ContainsFunc(all, func(other Stored) bool { return v.SpareOf(other.Name) && isOwn(other) })
			if v.Node != "" && (isOwn(v) || isSpare) {
				found = append(found, v)
			}
		}
	}
	return s.judge(ctx, found)
}

// IsLog reports whether a volume has the log of a replica, and so no data.
func (j Classified) IsLog() bool { return j.isLog() }

// IsMountedBy reports whether an instance has this very volume, and not one of its name on another node.
func (v Stored) IsMountedBy(raw incus.Instance) bool {
	mounts := slices.Collect(maps.Values(inventory.MountsOf(raw.Devices)))
	return raw.Location == v.Node && slices.Contains(mounts, inventory.Mount{Volume: v.Name, Pool: v.Pool})
}
