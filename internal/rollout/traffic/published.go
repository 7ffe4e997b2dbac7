package traffic

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/publish"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// published is the ports of the server that route to the App.
type published struct{ *publish.Publisher }

func (p published) point(ctx context.Context, from, to *inventory.Instance) error {
	return p.Point(ctx, from, to)
}

func (p published) release(ctx context.Context, i *inventory.Instance) error {
	return p.Release(ctx, i)
}

func (p published) commit(ctx context.Context) error { return p.Open(ctx) }

// delete does nothing, because the ports end with the instances.
func (published) delete(context.Context) error { return nil }

// TryPorts returns an error if a process of the server has a port that is new to the App. It changes nothing for clients.
func (r *Router) TryPorts(ctx context.Context) error { return r.route.Ports.Try(ctx) }

// TryPortsIn is TryPorts with the help of another container.
func (r *Router) TryPortsIn(ctx context.Context, helper string, future publish.Backend, project inventory.Project) error {
	return r.route.Ports.TryIn(ctx, helper, future, project)
}

// OpenPorts makes the published ports of each node route to one promoted instance. It ends ClosePorts.
func (r *Router) OpenPorts(ctx context.Context) error {
	detached, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	if err := r.route.Ports.Open(detached); err != nil {
		return err
	}
	for _, text := range r.route.Ports.Verify(ctx) {
		r.warn("Published port doesn't answer", "%s", text)
	}
	return nil
}

// ReopenPorts is OpenPorts at the end of a rollback.
func (r *Router) ReopenPorts(ctx context.Context) error {
	r.route.Ports.KeepAll()
	return r.OpenPorts(ctx)
}

// ClosePorts closes the published ports, and keeps them closed until OpenPorts.
func (r *Router) ClosePorts(ctx context.Context) error { return r.route.Ports.Close(ctx) }

// ClosePortsAtOnce is ClosePorts that also cuts the connections through relays.
func (r *Router) ClosePortsAtOnce(ctx context.Context) error { return r.route.Ports.CloseAtOnce(ctx) }

// CloseRelays completes ClosePorts or Vacate for an instance, after its connections have had their time to finish.
func (r *Router) CloseRelays(ctx context.Context, i *inventory.Instance) error {
	return r.route.Ports.CloseRelays(ctx, i.Name)
}

// ReopenPortsOf gives an old instance its published ports before it is healthy.
func (r *Router) ReopenPortsOf(ctx context.Context, i *inventory.Instance) error {
	detached, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	return r.route.Ports.Reopen(detached, i)
}

// KeepPorts is ClosePorts for an instance whose successor gets PassOnPorts.
func (r *Router) KeepPorts(ctx context.Context) error { return r.route.Ports.CloseAllButNAT(ctx) }

// PassOnPorts returns the devices with which the successor of an instance starts.
func (r *Router) PassOnPorts(from *inventory.Instance, successor string) map[string]map[string]string {
	return r.route.Ports.PassOn(from, successor)
}

// Vacate takes the published ports from an instance that is about to stop.
func (r *Router) Vacate(ctx context.Context, i *inventory.Instance) error {
	return r.route.Ports.Vacate(ctx, i)
}

// Retract takes the published ports from an instance that is about to be demoted. If no other instance of its node can have them, they close
// only if it stops before the old instance returns. A lasting failure is a warning, because the rollback must go on.
func (r *Router) Retract(ctx context.Context, i *inventory.Instance, stopsFirst bool) error {
	err := r.route.Ports.Retract(ctx, i, stopsFirst)
	if err == nil || retry.Temporary(err) {
		return err
	}
	r.warn("Ports not switched", "could not take the ports from %s before its rollback: %s. The next plan shows whether they need repair.", i.Name, err)
	return nil
}
