package preflight

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// ConnectsByName reports whether a plan creates instances that connect to their upstreams (the Apps that they depend on) by name, instead of being
// configured with the address of each upstream replica.
func ConnectsByName(kind renderer.Renderer, a renderer.App, p plan.Plan) bool {
	return len(a.Upstreams) > 0 && !kind.Type().TracksReplicas() && p.Has(plan.Create, plan.Replace)
}

// UpstreamWarnings returns warnings about an App's dependencies: that its downtime affects the Apps that use it, and that the names of its upstreams
// may not work.
func UpstreamWarnings(ctx context.Context, c PlannedChange) (all []inventory.Problem, err error) {
	if c.Plan.Downtime != "" {
		all, err = c.Upstreams.DowntimeWarnings(ctx, c.Want.App, c.Seen.Project)
	}
	if err != nil || !ConnectsByName(c.Kind, c.Want.App, c.Plan) {
		return all, err
	}

	names, err := c.Upstreams.NameWarnings(ctx, c.Incus, c.Want.App, c.Site.Network)
	return append(all, names...), err
}

// UndecidedUpstreamProblems refuses a new image, which may migrate the data of an upstream, until the user has set `restore` either way.
func UndecidedUpstreamProblems(ctx context.Context, c PlannedChange) ([]inventory.Problem, error) {
	if c.Want.App.IsService() || !ConnectsByName(c.Kind, c.Want.App, c.Plan) || !c.meetsNewImage() || c.Plan.RestorePoint != "" {
		return nil, nil
	}

	withData, err := c.Upstreams.WithData(ctx, c.Want.App)
	withData = slices.DeleteFunc(withData, func(name string) bool {
		_, decided := c.Want.App.Restore[name]
		return decided
	})
	if err != nil || len(withData) == 0 {
		return nil, err
	}
	return []inventory.Problem{inventory.Refusal("a rollback would not restore the %s, so the old version could find data that the new image has "+
		"migrated. If the data belongs to this App, set restore = true in upstreams. If other Apps share it, or it is a cluster, back it up, "+
		"and set restore = false", DescribeDataOf(withData))}, nil
}

// DescribeDataOf returns a phrase for messages, such as "data of upstream App db".
func DescribeDataOf(upstreams []string) string {
	if len(upstreams) == 1 {
		return "data of upstream App " + upstreams[0]
	}
	return "data of upstream Apps " + inventory.Joined(upstreams)
}
