package traffic

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// floating is a VRRP address, as one of the addresses that a Router switches between instances. The instances elect the holder of the address among
// themselves, and the address disappears with the last instance. So there is nothing to do to switch traffic (point), to finish a rollout (commit)
// or to destroy the App (delete).
type floating struct {
	yielder   renderer.Yielder // the App type, which knows how to make an instance give up the address
	app       renderer.App
	upstreams *Upstreams // used only for its log, and to run commands in instances (Machine)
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
