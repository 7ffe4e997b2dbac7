package preflight

import (
	"context"
	"fmt"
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

// UpstreamWarnings returns warnings about an App's dependencies: that its downtime affects the Apps that use it, that the names of its upstreams may
// not work, and that rolling back a new image doesn't restore the data in its upstreams.
func UpstreamWarnings(ctx context.Context, c PlannedChange) (all []inventory.Problem, err error) {
	if c.Plan.Downtime != "" {
		all, err = c.Upstreams.DowntimeWarnings(ctx, c.Want.App, c.Seen.Project)
	}
	if err != nil || !ConnectsByName(c.Kind, c.Want.App, c.Plan) {
		return all, err
	}

	names, err := c.Upstreams.NameWarnings(ctx, c.Incus, c.Want.App, c.Site.Network)
	all = append(all, names...)

	// The remaining warning is only for a new image, which may migrate the data in an upstream. The same name can also refer to a new digest.
	sameImage := c.Want.Prior.Config != nil && c.Want.Prior.Config.App.Image == c.Want.App.Image && !c.Plan.ChangesDigest(c.Want.Expected)
	if err != nil || !c.Plan.Has(plan.Replace) || sameImage {
		return all, err
	}

	// Warn only about upstreams for which the user has not set `restore` either way.
	withData, err := c.Upstreams.WithData(ctx, c.Want.App)
	withData = slices.DeleteFunc(withData, func(name string) bool {
		_, decided := c.Want.App.Restore[name]
		return decided
	})
	if len(withData) > 0 {
		all = append(all, inventory.Problem{WarningTitle: "Upstream data is not rolled back", Err: fmt.Errorf(
			"a rollback of this update does not restore the %s. "+
				"If the new version migrates that data and then fails, the old version may no longer work. "+
				"If the data belongs to this App, set restore = true in upstreams. "+
				"If other Apps share the data, back it up first. Setting restore = false hides this warning", DescribeDataOf(withData))})
	}
	return all, err
}

// DescribeDataOf returns a phrase for messages, such as "data of upstream App db".
func DescribeDataOf(upstreams []string) string {
	if len(upstreams) == 1 {
		return "data of upstream App " + upstreams[0]
	}
	return "data of upstream Apps " + inventory.Joined(upstreams)
}
