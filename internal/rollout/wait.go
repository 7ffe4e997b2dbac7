package rollout

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

const (
	// waitSetup is how long the server needs for a launcher.Wait. It sends no answer.
	waitSetup = 250 * time.Millisecond
	// maxWaitingRange is the largest range of ports at which clients wait.
	maxWaitingRange = 32
)

// makeClientsWait comes before some instances stop to serve. If it fails, their clients are refused, and the rollout goes on.
func (r *run) makeClientsWait(ctx context.Context, instances ...*inventory.Instance) {
	asked := false
	for _, i := range instances {
		if i == nil || !i.Running() || !container.ServesWaits(i.Config) || r.want.Rollout.ClientWait == 0 {
			continue
		}
		wait := launcher.Wait{ID: fmt.Sprint(r.Clock.Now().UnixMilli()), For: r.want.Rollout.ClientWait, Ports: waitingPorts(r.want.DesiredState, i)}
		if len(wait.Ports) == 0 {
			continue
		}

		if err := r.instances.Tag(ctx, i.Name, i.Description, map[string]string{launcher.WaitKey: wait.Text()}); err != nil {
			r.log(ctx, "could not make the clients of "+i.Name+" wait", map[string]any{"error": err.Error()})
			continue
		}
		asked = true
	}

	if asked {
		_ = r.Clock.Sleep(ctx, waitSetup) // the next step notices a cancellation
	}
}

// waitingPorts returns the TCP ports of the server that lead to an instance and still will, and those of the instance itself.
func waitingPorts(want plan.DesiredState, i *inventory.Instance) (all []netip.AddrPort) {
	add := func(address netip.Addr, port int) {
		if one := netip.AddrPortFrom(address, uint16(port)); address.IsValid() && !slices.Contains(all, one) {
			all = append(all, one)
		}
	}
	leased, _ := netip.ParseAddr(i.IPv4)
	own := cmp.Or(inventory.FixedAddress(i.Devices), leased)

	for _, p := range app.PortsOf(i.Config) {
		if p.Protocol != "tcp" || p.Count > maxWaitingRange || !slices.ContainsFunc(want.App.Ports, p.Overlaps) {
			continue
		}
		for n := range p.Count {
			add(own, p.Target+n)
			add(p.Address, p.Listen+n)
			if !p.Address.IsValid() {
				add(netip.IPv4Unspecified(), p.Listen+n)
				add(netip.IPv6Unspecified(), p.Listen+n)
			}
		}
	}
	if e := want.Endpoint; e != nil {
		listen, _ := netip.ParseAddr(e.ListenAddress)
		for _, p := range e.Ports {
			if p.Protocol == "tcp" {
				add(listen, p.Listen)
				add(own, p.Target)
			}
		}
	}

	for _, p := range recordedPages(i) {
		add(own, p.Port)
	}
	for _, port := range health.ExposedPorts(i) {
		add(own, port)
	}
	return all
}

// instancesThatReturn returns an instance of each replica that serves before the rollout and after it.
func (r *run) instancesThatReturn(of func(*replica) *inventory.Instance) (all []*inventory.Instance) {
	for _, rep := range r.replicas {
		if rep.Current != nil && rep.Action != plan.Remove && !r.want.Stopped {
			all = append(all, of(rep))
		}
	}
	return all
}

// mayKeepPorts reports whether the new instance starts with the ports of the old one, and so gets clients as soon as it listens. That needs
// an update without min_healthy_time, in which clients wait, and which changes nothing about the way to the instance.
func (r *run) mayKeepPorts() bool {
	if len(r.replicas) != 1 || r.want.Rollout.MinHealthyTime > 0 || r.want.Rollout.ClientWait == 0 {
		return false
	}

	rep := r.replicas[0]
	if rep.Action != plan.Replace || rep.Candidate != nil || !rep.Current.Running() || !container.ServesWaits(rep.Current.Config) {
		return false
	}
	staysThere := rep.node == rep.Current.Node && rep.inheritsAddress() && rep.spot.Address == inventory.FixedAddress(rep.Current.Devices)
	return staysThere && slices.Equal(app.PortsOf(rep.Current.Config), r.want.App.Ports)
}
