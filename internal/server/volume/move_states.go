package volume

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file decides which volume holds a stack's data while the stack moves to another node. During a move, several nodes have a volume of the same
// name: the source on the old node, and its copy on the new node. All but one are "shadows", which this package leaves out of its ordinary volume lists.
//
// The state of a volume is derived from its tags and from whether the rollout is committed. So the single write that commits the move also switches
// all volumes over, and killing the provider can't make the two disagree.

// MoveState is the role of one node's volume in a move.
type MoveState int

// The states of a volume. The source of a move is in state Stays until the commit, and then Superseded. Its copy is first Incomplete, then Diverged
// until the commit, and then Arrived.
const (
	Stays      MoveState = iota // holds the stack's data
	Arrived                     // a copy that holds the stack's data, and is still tagged as part of the move
	Incomplete                  // an unfinished copy; its source contains all its data
	Superseded                  // the source of a committed move; its copy contains all its data
	Diverged                    // an uncommitted copy, to which instances may have written before a rollback
	Abandoned                   // left on an offline node when the stack was started elsewhere; see inventory.Abandoned
)

// endMoveSteps lists the steps of EndMove in order. Each step applies to all volumes in its state. A volume is deleted only if all its data also
// exists elsewhere.
var endMoveSteps = []struct {
	state MoveState
	do    func(*Store, context.Context, Stored) error
}{
	// Update the tags before deleting anything. From then on, the tags alone determine each volume's state, even if the instances are gone.
	{Superseded, (*Store).tagAsSuperseded},
	{Arrived, (*Store).deleteBaseSnapshot}, // the snapshot that was only needed for incremental copying
	{Arrived, (*Store).removeMoveTag},
	{Stays, (*Store).deleteBaseSnapshot},
	{Superseded, (*Store).deleteShadow},
	{Incomplete, (*Store).deleteShadow},
	{Diverged, (*Store).setDivergedAside}, // kept for the user, because it may have data that its source lacks
}

// Values of the tag app.KeyMove. A complete copy is tagged with the ID of its rollout instead.
const (
	moveIncomplete = "ahead" // an incomplete copy
	moveSuperseded = "left"  // a source that its copy has replaced
)

// stateOf returns the state of v. all lists the volumes of all nodes, and committed contains the IDs of the rollouts that any instance records as
// committed.
func stateOf(v Stored, all []Stored, abandoned []inventory.Abandoned, committed map[string]bool) MoveState {
	others := sameVolumeOnOtherNodes(v, all, abandoned)
	isCommittedCopy := func(one Stored) bool { return committed[one.Config[app.KeyMove]] }
	isUsed := func(one Stored) bool { return len(one.UsedBy) > 0 }

	switch tag := v.Config[app.KeyMove]; {
	case v.isAbandoned(abandoned):
		return Abandoned
	case tag == moveIncomplete:
		return Incomplete
	case tag == moveSuperseded && len(others) > 0: // without a copy on another node, it must not be deleted, and falls to Diverged below
		return Superseded
	case isCommittedCopy(v):
		return Arrived
	case tag != "": // normally the ID of a rollout that was not committed
		return Diverged
	case slices.ContainsFunc(others, isCommittedCopy): // the source, which has no tag until EndMove sets one
		return Superseded
	case v.Config[app.KeyRestoring] != "" && !isUsed(v) && slices.ContainsFunc(others, isUsed):
		return Diverged // restored from a backup for a start on another node, which then failed
	}
	return Stays
}

// sameVolumeOnOtherNodes returns the volumes on other nodes that have the name and the pool of v, except for abandoned ones.
func sameVolumeOnOtherNodes(v Stored, all []Stored, abandoned []inventory.Abandoned) (others []Stored) {
	for _, other := range all {
		sameVolume := other.Name == v.Name && other.Pool == v.Pool
		if sameVolume && other.Node != v.Node && !other.isAbandoned(abandoned) {
			others = append(others, other)
		}
	}
	return others
}

func (v Stored) isAbandoned(copies []inventory.Abandoned) bool {
	return slices.ContainsFunc(copies, func(a inventory.Abandoned) bool { return a.HasVolume(v.Name, v.Node) })
}

// Classified is a volume with its MoveState.
type Classified struct {
	Stored
	State MoveState
}

// HasData reports whether the volume holds the stack's data, as opposed to being a shadow.
func (j Classified) HasData() bool { return j.State == Stays || j.State == Arrived }

// MoveIsOpen reports whether EndMove has anything to do.
func MoveIsOpen(all []Classified) bool {
	return slices.ContainsFunc(all, func(v Classified) bool { return v.State != Stays && v.State != Abandoned })
}
