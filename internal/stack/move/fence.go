package move

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file manages fences and abandoned copies. A fence is a profile that all instances of a stack on one node share. It normally has no effect ("open").
// When the stack is started elsewhere because the node is offline, the fence is closed: it keeps the old instances from running when the node returns, and
// records them and their volumes as an abandoned copy. See app.FenceName and inventory.Abandoned.

// Retire deletes the instances and the fence of each abandoned copy whose node is back or has left the cluster. It keeps the volumes under different names.
func (m Move) Retire(ctx context.Context, e *rollout.Engine) (warnings app.Warnings, err error) {
	store := storeWithWarnings(e, m.Pools, &warnings)
	for _, a := range m.ToRetire {
		if err := deleteAbandoned(ctx, e, a); err != nil {
			return warnings, err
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

// deleteAbandoned stops and deletes the instances of an abandoned copy.
func deleteAbandoned(ctx context.Context, e *rollout.Engine, a inventory.Abandoned) error {
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return err
	}

	for _, raw := range behindFence(a, project.Abandoned) {
		e.Instances().Log(ctx, "delete the abandoned instance "+raw.Name, app.StepLogFields())
		if err := stopAndDelete(ctx, e, raw); err != nil {
			return err
		}
	}
	return nil
}

// behindFence returns those of the abandoned instances that belong to the copy a, which it recognizes by their fence.
func behindFence(a inventory.Abandoned, abandoned []incus.Instance) (own []incus.Instance) {
	for _, raw := range abandoned {
		if slices.Contains(raw.Profiles, a.Fence().Name) {
			own = append(own, raw)
		}
	}
	return own
}

// stopAndDelete deletes an instance. It shuts the instance down cleanly first, because its volumes are kept.
func stopAndDelete(ctx context.Context, e *rollout.Engine, raw incus.Instance) error {
	const isVM = false // the services of a stack are containers
	if err := e.Instances().Stop(ctx, raw.Name, isVM); err != nil {
		return fmt.Errorf("could not stop %s on node %s: %w", raw.Name, raw.Location, err)
	}
	return e.Instances().Discard(ctx, raw.Name)
}

// Abandon closes the fences of the copies in m.ToAbandon, so that their instances on offline or evacuated nodes never serve again.
func (m Move) Abandon(ctx context.Context, e *rollout.Engine) error {
	for _, a := range m.ToAbandon {
		server, err := e.Incus.GetServer(ctx)
		if err != nil {
			return err
		}
		a.Since = e.Clock.Now().UTC()
		fence := a.Fence()                                     // the closed fence
		if !server.HasExtension("instance_protection_start") { // this Incus lacks the key that forbids a start; the fence still turns off autostart
			delete(fence.Config, inventory.NoStartKey)
		}

		e.Instances().Log(ctx, "abandon the instances on node "+a.Node, app.StepLogFields())
		if err := putFence(ctx, e, fence); err != nil {
			return fmt.Errorf("could not change profile %s: %w", fence.Name, err)
		}
	}
	return nil
}

// Reclaim undoes Abandon by opening the fences again, except for copies that Retire deletes. The caller must ensure that no new instance has replaced the
// abandoned ones.
func (m Move) Reclaim(ctx context.Context, e *rollout.Engine) (err error) {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()

	for _, a := range m.ToAbandon {
		if slices.ContainsFunc(m.ToRetire, func(deleted inventory.Abandoned) bool { return deleted.Node == a.Node }) {
			continue
		}
		err = errors.Join(err, putFence(ctx, e, inventory.OpenFence(a.Project, a.Stack, a.Node)))
	}
	return err
}

// ProvideFences makes sure that the stack has an open fence for each of the nodes. n only identifies the stack, by its project and its name (Owner).
func ProvideFences(ctx context.Context, e *rollout.Engine, n network.Network, nodes []string) error {
	for _, node := range nodes {
		if err := putFence(ctx, e, inventory.OpenFence(n.Project, n.Owner, node)); err != nil {
			return fmt.Errorf("could not create the profile for its instances on node %s: %w", node, err)
		}
	}
	return nil
}

// DeleteUnusedFences deletes the fences of a stack that no instance uses.
func DeleteUnusedFences(ctx context.Context, e *rollout.Engine, n network.Network) error {
	profiles, err := e.Incus.GetProfiles(ctx)
	for _, p := range profiles {
		if isUnusedFence(p, n) {
			_, failed := retry.Gone(e.Incus.DeleteProfile(ctx, p.Name))
			err = errors.Join(err, failed)
		}
	}
	return err
}

// isUnusedFence reports whether p is an open fence of the stack that no instance uses. A closed fence never counts as unused, because it records an
// abandoned copy, which may consist of volumes only.
func isUnusedFence(p incus.Profile, n network.Network) bool {
	return p.Config[app.KeyFence] == n.Project+"/"+n.Owner && len(p.UsedBy) == 0 && p.Config[app.KeyAbandoned] == ""
}

// putFence creates a fence profile, or updates it if its configuration differs.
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
