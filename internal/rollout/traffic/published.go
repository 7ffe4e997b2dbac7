package traffic

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/publish"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file connects the Router to package publish, which routes the host ports in the argument `ports` to instances. That package uses NAT where
// possible, and otherwise a relay: a process on the host that forwards connections, and cuts them when it is removed.

// published adapts the App's published ports to the interface through which a Router switches each of the App's addresses between instances.
type published struct{ *publish.Publisher }

func (p published) point(ctx context.Context, from, to *inventory.Instance) error {
	return p.Point(ctx, from, to)
}

func (p published) release(ctx context.Context, i *inventory.Instance) error {
	return p.Release(ctx, i)
}

func (p published) commit(ctx context.Context) error { return p.Open(ctx) }

// delete does nothing, because the devices that publish the ports are deleted together with their instances.
func (published) delete(context.Context) error { return nil }

// ProbePorts returns an error if a port that is new to the App is already in use on the host. It doesn't affect clients.
func (r *Router) ProbePorts(ctx context.Context) error { return r.route.Ports.ProbePorts(ctx) }

// ProbePortsIn is like ProbePorts, for an App without a running container. It tests the ports of the planned instance from the temporary container
// named helper.
func (r *Router) ProbePortsIn(ctx context.Context, helper string, planned publish.Backend, project inventory.Project) error {
	return r.route.Ports.ProbePortsIn(ctx, helper, planned, project)
}

// OpenPorts routes the published ports of each node to a promoted instance, and warns about ports that then don't respond. It undoes ClosePorts.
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

// ReopenPorts is like OpenPorts, for the end of a rollback: replicas that the apply was going to remove may get the ports too.
func (r *Router) ReopenPorts(ctx context.Context) error {
	r.route.Ports.AllowAllReplicas()
	return r.OpenPorts(ctx)
}

// ClosePorts closes the published ports, and keeps them closed until OpenPorts.
func (r *Router) ClosePorts(ctx context.Context) error { return r.route.Ports.Close(ctx) }

// ClosePortsAtOnce is like ClosePorts, but also cuts the open connections that go through relays.
func (r *Router) ClosePortsAtOnce(ctx context.Context) error { return r.route.Ports.CloseAtOnce(ctx) }

// CloseRelays removes the relays that ClosePorts or ReleaseOrClosePorts has left on an instance. Call it after their connections have had time to finish.
func (r *Router) CloseRelays(ctx context.Context, i *inventory.Instance) error {
	return r.route.Ports.CloseRelays(ctx, i.Name)
}

// ReopenPortsOf gives an old instance its published ports back, without waiting until it is healthy.
func (r *Router) ReopenPortsOf(ctx context.Context, i *inventory.Instance) error {
	detached, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	return r.route.Ports.Reopen(detached, i)
}

// ClosePortsExceptNAT is like ClosePortsAtOnce, but leaves the NAT devices in place.
func (r *Router) ClosePortsExceptNAT(ctx context.Context) error {
	return r.route.Ports.CloseAllButNAT(ctx)
}

// AddNATBeforeStart gives a stopped instance the NAT devices of its ports, although these are closed.
func (r *Router) AddNATBeforeStart(ctx context.Context, instance string) error {
	return r.route.Ports.AddNATBeforeStart(ctx, instance)
}

// ReleaseOrClosePorts takes the published ports from an instance that is about to stop. It moves them to another instance of the node, or else closes them.
func (r *Router) ReleaseOrClosePorts(ctx context.Context, i *inventory.Instance) error {
	return r.route.Ports.ReleaseOrClose(ctx, i)
}

// RevokePorts takes the published ports from an instance that is being rolled back. If no other instance of its node can take them, they are closed only
// if stopsFirst is set, which means that the instance stops before the old instance is started again.
//
// RevokePorts returns only temporary errors. Other errors become a warning, because the rollback must continue.
func (r *Router) RevokePorts(ctx context.Context, i *inventory.Instance, stopsFirst bool) error {
	err := r.route.Ports.RevokeForRollback(ctx, i, stopsFirst)
	if err == nil || retry.Temporary(err) {
		return err
	}
	r.warn("Ports not switched", "could not take the ports from %s before its rollback: %s. The next plan shows whether they need repair.", i.Name, err)
	return nil
}
