package boot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Incus is the part of Incus's API that UpdateOrder needs.
type Incus interface {
	inventory.Lister
	GetInstance(ctx context.Context, name string) (*incus.Instance, string, error)
	PatchInstance(ctx context.Context, name string, patch incus.InstancePatch, etag string) error
}

// UpdateOrder updates the boot order of the named App, and of all Apps that are connected to it through upstreams. The order of its
// previousUpstreams may change too. Arrange also updates the start delays of all upstreams in the project, because these delays share one budget.
//
// Arrange does not hold the locks of the other Apps. It therefore skips other Apps that are being changed or are stopped. Their own apply calls
// Arrange when it finishes.
func UpdateOrder(ctx context.Context, server Incus, name string, previousUpstreams []string) error {
	project, err := inventory.ReadProject(ctx, server, inventory.NoStates)
	if err != nil {
		return err
	}

	g := newGraph(project.Instances)
	var errs []error
	for _, other := range g.connectedApps(slices.Concat([]string{name}, previousUpstreams, g.appsNeedingDelay())) {
		a, isOtherApp := g[other], other != name
		for _, raw := range a.instances {
			writtenKeys := inventory.OrderOf(raw.Config) // the boot.* keys from the last UpdateOrder
			if (isOtherApp && a.isInRollout) || maps.Equal(g.orderKeys(a, raw), writtenKeys) {
				continue
			}
			if err := g.writeOrder(ctx, server, a, raw, isOtherApp); err != nil {
				errs = append(errs, fmt.Errorf("could not change %s: %w", raw.Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// writeOrder rereads an instance and writes its boot order keys. It uses the ETag so as not to overwrite a concurrent change. It skips the instance
// if it was deleted or replaced since it was listed, or if it belongs to another App and is not running.
func (g graph) writeOrder(ctx context.Context, server Incus, a *appNode, listed *incus.Instance, isOtherApp bool) error {
	const tries = 3
	for try := 1; ; try++ {
		raw, etag, err := server.GetInstance(ctx, listed.Name)
		if errors.Is(err, incus.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		if (isOtherApp && !raw.Running()) || !sameGeneration(raw, listed) {
			return nil
		}

		// Remove the previously derived keys, and set the new ones.
		keys, patch := g.orderKeys(a, raw), map[string]string{}
		for key := range inventory.OrderOf(raw.Config) {
			patch[key] = ""
		}
		maps.Copy(patch, keys)
		patch[app.KeyOrder] = inventory.OrderTag(keys) // records the derived keys, to tell them apart from the user's
		err = server.PatchInstance(ctx, raw.Name, incus.InstancePatch{Config: patch, Description: &raw.Description}, etag)
		if try == tries || !errors.Is(err, incus.ErrPrecondition) { // retry only if the ETag is out of date
			return err
		}
	}
}

func sameGeneration(a, b *incus.Instance) bool {
	return a.Config[app.KeyApp] == b.Config[app.KeyApp] && a.Config[app.KeyGeneration] == b.Config[app.KeyGeneration]
}
