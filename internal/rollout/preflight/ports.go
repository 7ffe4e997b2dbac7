package preflight

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/publish"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/project"
)

// portProblems returns the reasons why the App can't publish the host ports in its argument `ports`. It also returns a problem if the App's endpoint
// (its network forward or load balancer) would take a port that another App publishes.
func (c PlannedChange) portProblems(ctx context.Context) ([]inventory.Problem, error) {
	var all []inventory.Problem
	anyAppPublishesPorts := c.Seen.PortsNearby
	if e := c.Want.Endpoint; e != nil && anyAppPublishesPorts && c.Site.Mode != fleet.Cluster {
		var err error
		if all, err = publish.CheckEndpoint(ctx, c.Incus, c.Seen, *e); err != nil {
			return nil, err
		}
	}

	a := c.Want.App
	if len(a.Ports) == 0 {
		return all, nil
	}

	// Ports are published with proxy devices, which a restricted project may forbid.
	withProxyDevice := project.Instance{Devices: map[string]map[string]string{"ports": {"type": "proxy"}}}
	for _, err := range c.Site.Rules.CheckInstance(withProxyDevice) {
		all = append(all, inventory.Problem{Err: fmt.Errorf("the argument ports needs proxy devices: %w", err)})
	}

	// Ports are published per node, so one instance on each node is enough for the check.
	var backends []publish.Backend
	for _, t := range c.Plan.Tasks {
		if t.Action == plan.Remove || t.Action == plan.Skip {
			continue
		}
		backend := publish.Backend{App: a.Name, VM: a.VM, IsService: a.IsService(), Node: c.expectedNode(c.refreshed(t))}
		if !slices.ContainsFunc(backends, func(s publish.Backend) bool { return s.Node == backend.Node }) {
			_, backend.Devices = c.Site.Expand(c.Plan.Rendered[t.Replica.Key].Spec)
			backends = append(backends, backend)
		}
	}

	// publish.Check assumes that the apply deletes the endpoints in before.Forwards, which isn't so if the App keeps an endpoint.
	before := c.Seen
	if c.Want.Endpoint != nil {
		before.Forwards = nil
	}
	found, err := publish.Check(ctx, c.Incus, before, backends, a.Ports)
	return deduplicate(append(all, found...)), err
}
