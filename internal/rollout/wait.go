package rollout

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// waitSetup is how long the server needs for a launcher.Wait. It sends no answer.
const waitSetup = 250 * time.Millisecond

// makeClientsWait comes before some instances stop to serve. If it fails, their clients are refused, and the rollout goes on.
func (r *run) makeClientsWait(ctx context.Context, instances ...*inventory.Instance) {
	asked := false
	for _, i := range instances {
		if i == nil || !i.Running() || !container.ServesWaits(i.Config) || r.want.Rollout.ClientWait == 0 {
			continue
		}
		wait := launcher.Wait{ID: fmt.Sprint(r.Clock.Now().UnixMilli()), For: r.want.Rollout.ClientWait, Ports: preflight.WaitingPorts(r.want.DesiredState, i)}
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
// an update in which clients wait, and which changes nothing about the way to the instance.
func (r *run) mayKeepPorts() bool {
	if len(r.replicas) != 1 || !r.want.MayKeepPorts() {
		return false
	}

	rep := r.replicas[0]
	if rep.Action != plan.Replace || rep.Candidate != nil || !rep.Current.Running() || !container.ServesWaits(rep.Current.Config) {
		return false
	}
	staysThere := rep.node == rep.Current.Node && rep.inheritsAddress() && rep.spot.Address == inventory.FixedAddress(rep.Current.Devices)
	return staysThere && slices.Equal(app.PortsOf(rep.Current.Config), r.want.App.Ports)
}
