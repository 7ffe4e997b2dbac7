package diagnose

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/redundancy"
)

// Redundancy returns the checker that the plan and `homelabops status` use.
func (d Diagnoser) Redundancy() redundancy.Checker {
	return redundancy.Checker{Types: d.engine.Types, Prober: d.engine.Look, Machine: d.engine.Instances(), Clock: d.engine.Clock}
}

// problemTitles maps each kind of problem to the title of its warning. Missing and outdated replicas have no entry, because a plan shows them as
// changes.
var problemTitles = map[redundancy.Kind]string{
	redundancy.Outage: "Cluster is not healthy", redundancy.Failing: "Redundancy is lost", redundancy.Crowded: "Redundancy is lost",
	redundancy.AtRisk: "Cluster is at risk",
}

// MarkFaults sets Fault on each cluster member in seen that the next apply should rebuild, and returns warnings about the App's redundancy. Call
// MarkUnhealthy first.
func (d Diagnoser) MarkFaults(ctx context.Context, seen inventory.App) (warnings app.Warnings) {
	found := d.Redundancy().Confirm(ctx, seen) // inspects the cluster, and looks again for a while if a member seems broken
	found.MarkFaults(seen)

	for _, p := range redundancy.Evaluate(seen, found) {
		if _, i := seen.Find(p.Instance); i != nil && i.Fault != nil {
			p.Advice = "" // the plan already shows how the member is rebuilt
		}
		if title := problemTitles[p.Kind]; title != "" {
			warnings.Addf(title, "%s.", p)
		}
	}
	return append(warnings, found.Warnings...)
}
