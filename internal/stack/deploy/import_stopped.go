package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// The services may write to the source of an import until they stop. Its volume is then created empty, because the new instances need it, and
// is filled in the downtime. It has app.KeyImporting until the update succeeds, so that the next attempt fills it again.

// ImportStopped fills those volumes. All services must be stopped, and the restore point must not be taken yet.
func (s Stack) ImportStopped(ctx context.Context, e *rollout.Engine) (warnings app.Warnings, err error) {
	if !slices.ContainsFunc(s.Imports, func(i Import) bool { return i.Stopped }) {
		return nil, nil
	}
	at, err := e.HostLike(ctx, s.Services)
	if err != nil {
		return nil, err
	}
	store := e.Volumes(s.Pools)
	for _, i := range s.Imports {
		if !i.Stopped {
			continue
		}
		tags := map[string]string{app.KeyImported: s.originOf(e, i.Volume.Common.Name())}
		if s.mixesIDs(ctx, e) { // otherwise Incus would refuse to give the volume to the toolbox
			tags[incus.ShiftedKey] = "true"
		}
		v, err := i.tagUnfinished(ctx, store, tags)
		if err != nil {
			return warnings, err
		}

		copied, err := i.copyTo(ctx, e, at, v.Pool, v.Name)
		if err == nil {
			_, err = i.tagUnfinished(ctx, store, copied.tags())
		}
		if err != nil {
			return warnings, err
		}
		warnings = append(warnings, copied.warnings()...)
	}
	return warnings, nil
}

// tagUnfinished sets tags of the volume, and returns it.
func (i Import) tagUnfinished(ctx context.Context, store *volume.Store, tags map[string]string) (volume.Stored, error) {
	name := i.Volume.Common.Name()
	found, err := store.Where(ctx, nil, incus.Named(name), func(v volume.Stored) bool { return v.Config[app.KeyImporting] != "" })
	if err != nil {
		return volume.Stored{}, err
	}
	if len(found) != 1 {
		return volume.Stored{}, fmt.Errorf("volume %s has been changed during the apply", name)
	}
	return found[0], store.Tag(ctx, found[0], tags)
}

// FinishImports removes app.KeyImporting from the volumes that services use. The apply that should have done so may have been killed, and after a
// destroy, nothing else would show that the volume has more than an import.
func FinishImports(ctx context.Context, e *rollout.Engine, stack string, services []inventory.App) error {
	var pools []string
	used := map[string]bool{}
	for _, a := range services {
		pools = append(pools, a.MountedPools()...)
		for _, replica := range a.Replicas {
			if replica.Active == nil {
				continue
			}
			for _, m := range replica.Active.Mounts {
				used[m.Volume] = true
			}
		}
	}
	volumes, err := Volumes(ctx, e, stack, pools)
	for name, v := range volumes {
		if used[name] {
			err = errors.Join(err, e.Volumes(pools).Tag(ctx, v, map[string]string{app.KeyImporting: ""}))
		}
	}
	return err
}

// mixesIDs reports whether a service may have other user IDs on the server than a toolbox.
func (s Stack) mixesIDs(ctx context.Context, e *rollout.Engine) bool {
	for n := range s.Services {
		if at, err := e.HostLike(ctx, s.Services[n:n+1]); err != nil || volume.HasOwnIDs(at.Config) {
			return true
		}
	}
	return false
}

// checkSource finds a folder that can't be read before any service stops for it.
func (i Import) checkSource(ctx context.Context, e *rollout.Engine, at toolbox.Host) error {
	if IsArchive(i.From) {
		return nil
	}
	return i.explain(toolbox.Use(ctx, e.Instances(), at, func(tools *toolbox.Toolbox) error {
		err := i.mountSource(ctx, tools)
		if errors.Is(err, toolbox.ErrMissing) && i.Top != "" {
			return i.checkEmpty(ctx, tools)
		}
		return err
	}))
}
