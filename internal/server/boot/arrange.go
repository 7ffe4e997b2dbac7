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

// Incus is the part of Incus's API that Arrange needs.
type Incus interface {
	inventory.Lister
	GetInstance(ctx context.Context, name string) (*incus.Instance, string, error)
	PatchInstance(ctx context.Context, name string, patch incus.InstancePatch, etag string) error
}

// Arrange writes the order of an App, and of the Apps that upstreams connect it with. former names the upstreams that it had before. It also
// writes the delays of all upstreams, which depend on each other.
//
// Arrange doesn't hold the locks of the other Apps. It skips those that are being changed or stopped, whose own apply ends with Arrange.
func Arrange(ctx context.Context, server Incus, name string, former []string) error {
	project, err := inventory.ReadProject(ctx, server, inventory.NoStates)
	if err != nil {
		return err
	}
	g := newGraph(project.Instances)
	var errs []error
	for _, other := range g.related(slices.Concat([]string{name}, former, g.awaited())) {
		a, foreign := g[other], other != name
		for _, raw := range a.instances {
			if (foreign && a.changing) || maps.Equal(g.keys(a, raw), inventory.OrderOf(raw.Config)) {
				continue
			}
			if err := g.write(ctx, server, a, raw, foreign); err != nil {
				errs = append(errs, fmt.Errorf("could not change %s: %w", raw.Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// write reads an instance again and writes its order. The ETag makes this write lose against a concurrent change.
func (g graph) write(ctx context.Context, server Incus, a *node, listed *incus.Instance, foreign bool) error {
	const tries = 3
	for try := 1; ; try++ {
		raw, etag, err := server.GetInstance(ctx, listed.Name)
		if errors.Is(err, incus.ErrNotFound) || (err == nil && ((foreign && !raw.Running()) || !sameGeneration(raw, listed))) {
			return nil
		}
		if err != nil {
			return err
		}
		keys, patch := g.keys(a, raw), map[string]string{}
		for key := range inventory.OrderOf(raw.Config) {
			patch[key] = ""
		}
		maps.Copy(patch, keys)
		patch[app.KeyOrder] = inventory.OrderTag(keys)
		err = server.PatchInstance(ctx, raw.Name, incus.InstancePatch{Config: patch, Description: &raw.Description}, etag)
		if try == tries || !errors.Is(err, incus.ErrPrecondition) {
			return err
		}
	}
}

func sameGeneration(a, b *incus.Instance) bool {
	return a.Config[app.KeyApp] == b.Config[app.KeyApp] && a.Config[app.KeyGeneration] == b.Config[app.KeyGeneration]
}
