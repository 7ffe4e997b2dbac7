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

// portProblems returns the reasons why the App can't publish its ports, and the ports of other Apps that its endpoint would take.
func (c PlannedChange) portProblems(ctx context.Context) ([]inventory.Problem, error) {
	var all []inventory.Problem
	if e := c.Want.Endpoint; e != nil && c.Seen.PortsNearby && c.Site.Mode != fleet.Cluster {
		var err error
		if all, err = publish.CheckEndpoint(ctx, c.Incus, c.Seen, *e); err != nil {
			return nil, err
		}
	}
	a := c.Want.App
	if len(a.Ports) == 0 {
		return all, nil
	}
	for _, err := range c.Site.Rules.CheckInstance(project.Instance{Devices: map[string]map[string]string{"ports": {"type": "proxy"}}}) {
		all = append(all, inventory.Problem{Err: fmt.Errorf("the argument ports needs proxy devices: %w", err)})
	}
	var subjects []publish.Backend
	for _, t := range c.Plan.Tasks {
		if t.Action == plan.Remove || t.Action == plan.Skip {
			continue
		}
		to := publish.Backend{App: a.Name, VM: a.VM, Service: a.IsService(), Node: c.expectedNode(c.refreshed(t))}
		if !slices.ContainsFunc(subjects, func(s publish.Backend) bool { return s.Node == to.Node }) {
			_, to.Devices = c.Site.Expand(c.Plan.Rendered[t.Replica.Key].Spec)
			subjects = append(subjects, to)
		}
	}
	before := c.Seen
	if c.Want.Endpoint != nil {
		before.Forwards = nil
	}
	found, err := publish.Check(ctx, c.Incus, before, subjects, a.Ports)
	return once(append(all, found...)), err
}
