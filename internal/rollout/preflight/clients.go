package preflight

import (
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Clients says what the clients of an update see. Waits is false if the update has none, or if all get errors.
type Clients struct {
	Waits  bool
	Errors []string // who gets errors, and why
}

func clientsOf(changes []Subject, e Estimate) (all Clients) {
	addErrors := func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !slices.Contains(all.Errors, text) {
			all.Errors = append(all.Errors, text)
		}
	}

	for _, c := range changes {
		i, limit := c.Seen.First(), c.Want.Rollout.ClientWait
		if i == nil || !i.Running() || !c.Want.HasClients() || c.Want.StaysOpen {
			continue
		}
		if why := c.whyRefused(i); why != "" {
			addErrors("Clients of %s get errors, because %s.", c.Want.App.Name, why)
			continue
		}

		all.Waits = true
		if e.Time > limit {
			addErrors("Clients get errors after %s, which is rollout.client_wait.", retry.Text(limit))
		}
		if slices.ContainsFunc(c.Want.App.Ports, func(p app.Published) bool { return p.Protocol == "udp" }) {
			addErrors("Packets to the UDP ports of %s are lost.", c.Want.App.Name)
		}
	}
	return all
}

// whyRefused returns why the clients of an instance can't wait; empty if they can.
func (c Subject) whyRefused(i *inventory.Instance) string {
	switch {
	case c.Want.Rollout.ClientWait == 0:
		return "rollout.client_wait is 0s"
	case container.ServesWaits(i.Config):
		return ""
	case !i.IsContainerImage():
		return "they can wait only for a container image"
	case !container.AllowsLowLevel(c.Site):
		return "its project forbids low-level options"
	}
	return "its present instance can't make them wait yet"
}
