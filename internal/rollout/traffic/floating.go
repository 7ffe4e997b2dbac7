package traffic

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// floating implements the interface address for a VRRP address. The instances elect the holder of the address among themselves, and the address
// disappears with the last instance, so point, commit and delete have nothing to do.
type floating struct {
	yielder   renderer.Yielder
	app       renderer.App
	upstreams *Upstreams
}

func (floating) point(context.Context, *inventory.Instance, *inventory.Instance) error { return nil }

func (floating) commit(context.Context) error { return nil }

func (floating) delete(context.Context) error { return nil }

// release asks an instance to hand the address to another replica. A failure is only logged: at worst, the instance gives up the address when it
// stops, which interrupts traffic briefly.
func (f floating) release(ctx context.Context, i *inventory.Instance) error {
	if !i.Running() {
		return nil
	}
	if err := f.yielder.Yield(ctx, f.upstreams.Machine, f.app, i.Name); err != nil {
		f.upstreams.Log(ctx, "could not release the VRRP address before stopping the instance", map[string]any{"instance": i.Name, "error": err.Error()})
	}
	return nil
}
