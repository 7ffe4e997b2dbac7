package volume

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// During a move, several nodes have a volume of the same name. Only one of them has the stack's data. The others are shadows, which no list of
// this package shows. So the write that commits a move also decides which volumes count, and a kill can't make the two differ.

// MoveState is where a move has left one node's volume.
type MoveState int

// The states. A source is Stays until the commit, and then Superseded. Its copy is Incomplete, then Diverged until the commit, and then Arrived.
const (
	Stays      MoveState = iota // it has the data
	Arrived                     // it has the data, and still has the tag of its move
	Incomplete                  // it has nothing that its source lacks
	Superseded                  // it has nothing that its copy lacks
	Diverged                    // instances may have written to it before they were rolled back
	Abandoned                   // its node was given up; see inventory.Abandoned
)

// endings lists the steps that end a move in each state, in this order. Only a volume that has nothing of its own is deleted.
var endings = []struct {
	state MoveState
	do    func(*Store, context.Context, Stored) error
}{
	// The tags come before any deletion. From then on, the tags of the volumes suffice, also without the instances.
	{Superseded, (*Store).tagAsLeft},
	{Arrived, (*Store).deleteBase},
	{Arrived, (*Store).removeMoveTag},
	{Stays, (*Store).deleteBase},
	{Superseded, (*Store).deleteShadow},
	{Incomplete, (*Store).deleteShadow},
	{Diverged, (*Store).setDivergedAside},
}

// Values of app.KeyMove. A complete copy has the ID of its rollout instead.
const (
	ahead = "ahead" // an incomplete copy
	left  = "left"  // the source of a copy that has taken its place
)

// stateOf decides among all volumes. committed has the IDs of the rollouts that any instance records as committed.
func stateOf(v Stored, all []Stored, abandoned []inventory.Abandoned, committed map[string]bool) MoveState {
	others := namesakesOf(v, all, abandoned)
	hasArrived := func(one Stored) bool { return committed[one.Config[app.KeyMove]] }
	isUsed := func(one Stored) bool { return len(one.UsedBy) > 0 }

	switch tag := v.Config[app.KeyMove]; {
	case v.isIn(abandoned):
		return Abandoned
	case tag == ahead:
		return Incomplete
	case tag == left && len(others) > 0:
		return Superseded
	case hasArrived(v):
		return Arrived
	case tag != "":
		return Diverged
	case slices.ContainsFunc(others, hasArrived):
		return Superseded
	case v.Config[app.KeyRestoring] != "" && !isUsed(v) && slices.ContainsFunc(others, isUsed):
		return Diverged // from a start on another node that has failed
	}
	return Stays
}

// namesakesOf returns what the other nodes have of a volume.
func namesakesOf(v Stored, all []Stored, abandoned []inventory.Abandoned) (others []Stored) {
	for _, other := range all {
		sameVolume := other.Name == v.Name && other.Pool == v.Pool
		if sameVolume && other.Node != v.Node && !other.isIn(abandoned) {
			others = append(others, other)
		}
	}
	return others
}

func (v Stored) isIn(copies []inventory.Abandoned) bool {
	return slices.ContainsFunc(copies, func(a inventory.Abandoned) bool { return a.HasVolume(v.Name, v.Node) })
}

// Classified is a volume with its MoveState.
type Classified struct {
	Stored
	State MoveState
}

// HasData reports whether the volume is no shadow.
func (j Classified) HasData() bool { return j.State == Stays || j.State == Arrived }

// MoveIsOpen reports whether EndMove has anything to do.
func MoveIsOpen(all []Classified) bool {
	return slices.ContainsFunc(all, func(v Classified) bool { return v.State != Stays && v.State != Abandoned })
}
