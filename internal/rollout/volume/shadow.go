package volume

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// In a cluster, several nodes can have a volume of the same name. Only one of them has a stack's data. The others are shadows, which no list of
// this package shows. So the write that commits a move also decides which volumes count, and a kill can't make the two differ.

// Values of app.KeyMove. A complete copy has the ID of its rollout instead.
const (
	ahead = "ahead" // an incomplete copy
	left  = "left"  // the source of a copy that has taken its place
)

// Fate says what becomes of a volume after a move.
type Fate int

// The fates.
const (
	Stays      Fate = iota // it has the data, and was not part of a move
	Arrived                // it has the data, and still has the tag of its move
	Incomplete             // it has nothing that its source lacks
	Superseded             // it has nothing that its copy lacks
	Diverged               // instances may have written to it before they were rolled back
	Abandoned              // see inventory.Abandoned
)

// Judged is a volume with its Fate.
type Judged struct {
	Stored
	Fate Fate
}

// HasData reports whether the volume is no shadow.
func (j Judged) HasData() bool { return j.Fate == Stays || j.Fate == Arrived }

// fateOf decides among all volumes. committed has the IDs of the rollouts that any instance records as committed.
func fateOf(v Stored, all []Stored, abandoned []inventory.Abandoned, committed map[string]bool) Fate {
	isAbandoned := func(v Stored) bool {
		return slices.ContainsFunc(abandoned, func(a inventory.Abandoned) bool { return a.HasVolume(v.Name, v.Node) })
	}
	elsewhere := func(matches func(Stored) bool) bool {
		return slices.ContainsFunc(all, func(other Stored) bool {
			return other.Name == v.Name && other.Pool == v.Pool && other.Node != v.Node && !isAbandoned(other) && matches(other)
		})
	}
	switch move := v.Config[app.KeyMove]; {
	case isAbandoned(v):
		return Abandoned
	case move == ahead:
		return Incomplete
	case move == left && elsewhere(func(Stored) bool { return true }):
		return Superseded
	case committed[move]:
		return Arrived
	case move != "":
		return Diverged
	case elsewhere(func(other Stored) bool { return committed[other.Config[app.KeyMove]] }):
		return Superseded
	case v.Config[app.KeyRestoring] != "" && len(v.UsedBy) == 0 && elsewhere(func(other Stored) bool { return len(other.UsedBy) > 0 }):
		return Diverged // from a start on another node that has failed
	}
	return Stays
}

// judge sends requests only in a cluster.
func (s *Store) judge(ctx context.Context, all []Stored) (judged []Judged, err error) {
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
		judged = append(judged, Judged{v, fateOf(v, all, abandoned, committed)})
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
func (s *Store) OfStack(ctx context.Context, stack string, apps []string) ([]Judged, error) {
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
		all, err := s.allInPool(ctx, pool.Name)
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
func (j Judged) IsLog() bool { return j.isLog() }

// IsMountedBy reports whether an instance has this very volume, and not one of its name on another node.
func (v Stored) IsMountedBy(raw incus.Instance) bool {
	mounts := slices.Collect(maps.Values(inventory.MountsOf(raw.Devices)))
	return raw.Location == v.Node && slices.Contains(mounts, inventory.Mount{Volume: v.Name, Pool: v.Pool})
}
