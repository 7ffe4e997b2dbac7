package deploy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// This file has the fences of a stack, and the copies that it abandons with them; see app.FenceName and inventory.Abandoned.

// putFence creates a fence, or changes it.
func putFence(ctx context.Context, e *rollout.Engine, fence incus.Profile) error {
	return retry.WhileTemporary(ctx, e.Clock, func() error {
		have, etag, err := e.Incus.GetProfile(ctx, fence.Name)
		switch {
		case errors.Is(err, incus.ErrNotFound):
			return e.Incus.CreateProfile(ctx, fence)
		case err != nil, maps.Equal(have.Config, fence.Config):
			return err
		}
		return e.Incus.UpdateProfile(ctx, fence.Name, fence, etag)
	})
}

// provideFences creates the fences that the instances get.
func (s Stack) provideFences(ctx context.Context, e *rollout.Engine) error {
	for _, node := range s.Fenced {
		if err := putFence(ctx, e, inventory.OpenFence(s.Network.Project, s.Network.Owner, node)); err != nil {
			return fmt.Errorf("could not create the profile for its instances on node %s: %w", node, err)
		}
	}
	return nil
}

// deleteUnusedFences keeps the record of an abandoned copy.
func deleteUnusedFences(ctx context.Context, e *rollout.Engine, n network.Network) error {
	profiles, err := e.Incus.GetProfiles(ctx)
	for _, p := range profiles {
		if p.Config[app.KeyFence] == n.Project+"/"+n.Owner && len(p.UsedBy) == 0 && p.Config[app.KeyAbandoned] == "" {
			_, failed := retry.Gone(e.Incus.DeleteProfile(ctx, p.Name))
			err = errors.Join(err, failed)
		}
	}
	return err
}

// Abandon keeps the instances on offline nodes from ever starting again.
func (s Stack) Abandon(ctx context.Context, e *rollout.Engine) error {
	for _, a := range s.Abandons {
		server, err := e.Incus.GetServer(ctx)
		if err != nil {
			return err
		}
		fence := a.Fence()
		if !server.HasExtension("instance_protection_start") {
			delete(fence.Config, inventory.NoStartKey)
		}
		e.Instances().Log(ctx, "abandon the instances on node "+a.Node, nil)
		if err := putFence(ctx, e, fence); err != nil {
			return fmt.Errorf("could not change profile %s: %w", fence.Name, err)
		}
	}
	return nil
}

// Reclaim undoes Abandon. No instance may have taken the place of those.
func (s Stack) Reclaim(ctx context.Context, e *rollout.Engine) (err error) {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	for _, a := range s.Abandons {
		err = errors.Join(err, putFence(ctx, e, inventory.OpenFence(a.Project, a.Stack, a.Node)))
	}
	return err
}

// Retire deletes the instances of abandoned copies whose nodes are back or gone, and keeps their volumes under other names.
func Retire(ctx context.Context, e *rollout.Engine, copies []inventory.Abandoned, pools []string) (warnings []plan.Warning, err error) {
	store := reporting(e, pools, &warnings)
	for _, a := range copies {
		project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
		if err != nil {
			return warnings, err
		}
		for _, raw := range project.Abandoned {
			if !slices.Contains(raw.Profiles, a.Fence().Name) {
				continue
			}
			e.Instances().Log(ctx, "delete the abandoned instance "+raw.Name, nil)
			if err := e.Instances().Stop(ctx, raw.Name, false); err != nil { // cleanly, if its node was only cut off
				return warnings, fmt.Errorf("could not stop %s on node %s: %w", raw.Name, a.Node, err)
			}
			if err := e.Instances().Discard(ctx, raw.Name); err != nil {
				return warnings, err
			}
		}
		if err := store.Retire(ctx, a); err != nil {
			return warnings, err
		}
		if _, err := retry.Gone(e.Incus.DeleteProfile(ctx, a.Fence().Name)); err != nil {
			return warnings, fmt.Errorf("could not delete profile %s: %w", a.Fence().Name, err)
		}
	}
	return warnings, nil
}

// reporting returns the volumes of the project, whose warnings it adds to a list.
func reporting(e *rollout.Engine, pools []string, warnings *[]plan.Warning) *volume.Store {
	store := e.Volumes(pools)
	store.Warn = func(title, format string, args ...any) {
		*warnings = append(*warnings, plan.Warning{Title: title, Text: fmt.Sprintf(format, args...)})
	}
	return store
}
