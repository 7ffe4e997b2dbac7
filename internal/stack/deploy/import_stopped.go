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

// An import copies existing data, such as a folder of the server, into a volume of the stack. It runs in a toolbox, which is a temporary container.
//
// This file handles imports whose source the services may write to until they stop. ImportAll creates the volume of such an import empty, because the new
// instances need it to exist, and ImportStopped fills it during the downtime. The volume keeps the tag app.KeyImporting until the update succeeds, so that
// the next attempt fills it again after a failure.

// ImportStopped fills the volumes of the imports with WaitsForStop. It must be called after all services have stopped and before the restore point is taken.
func (s Stack) ImportStopped(ctx context.Context, e *rollout.Engine) (warnings app.Warnings, err error) {
	if !slices.ContainsFunc(s.Imports, func(imp Import) bool { return imp.WaitsForStop }) {
		return nil, nil
	}
	host, err := e.ToolboxHostFor(ctx, s.Services)
	if err != nil {
		return nil, err
	}

	store := e.Volumes(s.Pools)
	for _, imp := range s.Imports {
		if !imp.WaitsForStop {
			continue
		}
		tags := map[string]string{app.KeyImported: s.originOf(e, imp.Volume.Common.Name())}
		// The new instances already have the volume. Incus only lets containers with different ID maps share a volume that has this key.
		if s.mayMapIDsDifferently(ctx, e) {
			tags[incus.ShiftedKey] = "true"
		}
		v, err := imp.tagUnfinished(ctx, store, tags)
		if err != nil {
			return warnings, err
		}

		copied, err := imp.copyTo(ctx, e, host, v.Pool, v.Name)
		if err == nil {
			_, err = imp.tagUnfinished(ctx, store, copied.tags())
		}
		if err != nil {
			return warnings, err
		}
		warnings = append(warnings, copied.warnings()...)
	}
	return warnings, nil
}

// tagUnfinished sets tags on the import's volume, and returns the volume. It returns an error unless the volume still has app.KeyImporting.
func (i Import) tagUnfinished(ctx context.Context, store *volume.Store, tags map[string]string) (volume.Stored, error) {
	name := i.Volume.Common.Name()
	var noExtraPools []string
	found, err := store.Where(ctx, noExtraPools, incus.Named(name), func(v volume.Stored) bool { return v.Config[app.KeyImporting] != "" })
	if err != nil {
		return volume.Stored{}, err
	}
	if len(found) != 1 {
		return volume.Stored{}, fmt.Errorf("volume %s has been changed during the apply", name)
	}
	return found[0], store.Tag(ctx, found[0], tags)
}

// FinishImports removes the tag app.KeyImporting from the volumes that active instances mount. The tag can be left over if an apply was killed. Once the
// instances are destroyed, nothing else would show that the volume is in use, and the next apply would overwrite its data with another import.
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
			// An empty value removes the tag.
			err = errors.Join(err, e.Volumes(pools).Tag(ctx, v, map[string]string{app.KeyImporting: ""}))
		}
	}
	return err
}

// mayMapIDsDifferently reports whether a service may map its user IDs to other host IDs than the toolbox does. It assumes so if it can't read a service's
// settings.
func (s Stack) mayMapIDsDifferently(ctx context.Context, e *rollout.Engine) bool {
	for n := range s.Services {
		if at, err := e.ToolboxHostFor(ctx, s.Services[n:n+1]); err != nil || volume.HasOwnIDs(at.Config) {
			return true
		}
	}
	return false
}

// checkSource returns an error if the source folder can't be read, so that no service is stopped for an import that would fail.
func (i Import) checkSource(ctx context.Context, e *rollout.Engine, host toolbox.Host) error {
	if IsArchive(i.From) {
		return nil
	}
	return i.wrapError(toolbox.Use(ctx, e.Instances(), host, func(tools *toolbox.Toolbox) error {
		err := i.mountSource(ctx, tools)
		if errors.Is(err, toolbox.ErrMissing) && i.AdoptRoot != "" { // a folder below an entry of adopt_folders may be missing
			return i.checkEmptyAllowed(ctx, tools)
		}
		return err
	}))
}
