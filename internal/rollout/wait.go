package rollout

import (
	"context"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// While an instance is down, the server would normally refuse connections to its published ports. This file asks the server to drop the refusals for
// a while (launcher.Wait), so that TCP clients keep retrying and see a delay instead of an error. The request is a tag on the instance. It
// works only if the instance has the helper process that acts on this tag, which container.CanHoldClients reports.
//
// rep.Current is a replica's instance from before the update.

// waitSetupDelay is how long the server needs to put a launcher.Wait into effect. It sends no confirmation.
const waitSetupDelay = 250 * time.Millisecond

// makeClientsWait makes new connections to the given instances wait. Call it before the instances stop serving. A failure is only logged: the
// clients are then refused, and the rollout continues.
func (h holder) makeClientsWait(ctx context.Context, instances ...*inventory.Instance) {
	requested := false
	for _, i := range instances {
		if i == nil || !i.Running() || !container.CanHoldClients(i.Config) || h.want.Rollout.ClientWait == 0 {
			continue
		}
		wait := launcher.Wait{ID: fmt.Sprint(h.Clock.Now().UnixMilli()), For: h.want.Rollout.ClientWait, Ports: preflight.WaitingPorts(h.want.DesiredState, i)}
		if len(wait.Ports) == 0 {
			continue
		}

		if err := h.instances.Tag(ctx, i.Name, i.Description, map[string]string{launcher.WaitKey: wait.Text()}); err != nil {
			h.log(ctx, "could not make the clients of "+i.Name+" wait", map[string]any{"error": err.Error()})
			continue
		}
		requested = true
	}

	if requested {
		_ = h.Clock.Sleep(ctx, waitSetupDelay) // the next step notices a cancellation
	}
}

// continuingInstances returns one instance, chosen by pick, for each replica that exists both before and after the rollout. It returns nothing if
// the App is meant to stay stopped.
func (h holder) continuingInstances(pick func(*replica) *inventory.Instance) (all []*inventory.Instance) {
	for _, rep := range h.replicas {
		if rep.Current != nil && rep.Action != plan.Remove && !h.want.Stopped {
			all = append(all, pick(rep))
		}
	}
	return all
}
