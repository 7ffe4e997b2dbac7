package volume

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file cleans up after a stack has moved to another node, or has failed to. During a move, both nodes have a volume of the same name. The one
// that doesn't hold the stack's data is called a shadow. Each volume has a MoveState, and endMoveSteps lists the cleanup steps for each state.

// EndMove cleans up the volumes of a move, whether the move was committed or rolled back. It leaves the volumes that were abandoned on an offline
// node to Retire. No running instance may use a shadow.
func (s *Store) EndMove(ctx context.Context, all []Classified) error {
	if !MoveIsOpen(all) {
		return nil
	}

	for _, step := range endMoveSteps {
		for _, v := range all {
			if v.State != step.state {
				continue
			}
			if err := step.do(s, ctx, v.Stored); err != nil {
				return fmt.Errorf("volume %s in %s: %w", v.Name, v.Location, err)
			}
		}
	}
	return nil
}

// tagAsSuperseded marks the source of a committed move as replaced by its copy.
func (s *Store) tagAsSuperseded(ctx context.Context, v Stored) error {
	return s.tagMove(ctx, v, moveSuperseded)
}

func (s *Store) removeMoveTag(ctx context.Context, v Stored) error { return s.tagMove(ctx, v, "") }

func (s *Store) deleteShadow(ctx context.Context, v Stored) error {
	return s.Discard(ctx, v.Location, v.Name)
}

// setDivergedAside keeps an uncommitted copy for the user, because instances may have written to it before the rollback.
func (s *Store) setDivergedAside(ctx context.Context, v Stored) error {
	return s.SetAside(ctx, v, "it is from a move or a start on that node that was not completed, and instances may have written to it")
}

// tagMove sets the volume's app.KeyMove tag, or removes it if value is empty.
func (s *Store) tagMove(ctx context.Context, v Stored, value string) error {
	return s.setTags(ctx, s.at(v.Location), v.Pool, v.Name, map[string]string{app.KeyMove: value})
}

// SetAside keeps a volume, such as a shadow, for the user to inspect. It detaches and renames the volume and removes the provider's tags, so that
// the volume no longer belongs to any App or stack. why is the explanation in the warning to the user.
func (s *Store) SetAside(ctx context.Context, v Stored, why string) error {
	name := s.timestampedName("old-" + v.Name)
	if _, err := s.detachFromAll(ctx, v.Location, v.Name); err != nil {
		return err
	}
	if err := s.at(v.Location).RenameStoragePoolVolume(ctx, v.Pool, v.Name, name); err != nil {
		return err
	}
	subject, target := v.Name, ""
	if v.Node != "" {
		subject, target = v.Name+" on node "+v.Node, " --target "+v.Node
	}
	s.Warn(Kept, "volume %s is kept as %s: %s. To delete it, run `incus storage volume delete %s %[2]s%[5]s`.", subject, name, why, v.Pool, target)

	removed := map[string]string{}
	for key := range v.Config {
		if app.IsReservedKey(key) {
			removed[key] = ""
		}
	}
	return s.setTags(ctx, s.at(v.Location), v.Pool, name, removed)
}

// Retire cleans up the volumes that a stack left on an offline node when it was started elsewhere. It deletes log volumes and incomplete copies, and
// sets all other volumes aside, because they may contain data that exists nowhere else.
func (s *Store) Retire(ctx context.Context, a inventory.Abandoned) error {
	pools, err := fleet.Pools(ctx, s.Incus, s.KnownPools...)
	if err != nil {
		return err
	}
	for _, pool := range pools {
		all, err := s.allInPool(ctx, pool.Name, incus.AllNames)
		if err != nil {
			return err
		}
		for _, v := range slices.DeleteFunc(all, func(v Stored) bool { return !a.HasVolume(v.Name, v.Node) }) {
			if v.isLog() || v.Config[app.KeyMove] == moveIncomplete {
				err = s.Discard(ctx, v.Location, v.Name)
			} else {
				err = s.SetAside(ctx, v, "it has what was written there before the stack started elsewhere, and while that node was cut off")
			}
			if err != nil {
				return fmt.Errorf("volume %s in %s: %w", v.Name, v.Location, err)
			}
		}
	}
	return nil
}
