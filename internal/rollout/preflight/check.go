// Package preflight finds the problems that would stop a rollout, before anything is changed. It only reads, and `terraform plan` and `terraform
// apply` run the same checks.
//
// The checks examine a PlannedChange: the desired configuration of an App (Want), its state on the server (Seen), and the plan, which has one task
// for each replica. They return inventory.Problem values. A problem with a WarningTitle is a warning; any other stops the rollout.
//
// A service of a stack (a Compose file) is an App too. The upstreams of an App are the Apps that it depends on. The App type, such as PostgreSQL,
// holds what the provider knows about the software.
package preflight

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/publish"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Incus is the part of Incus's API that the checks use.
type Incus interface {
	fleet.PoolLister
	mount.Incus
	addresses.Reader
	traffic.Forwards
	traffic.Networks
	publish.Incus
	traffic.Uplinks
	UseTarget(member string) *incus.Client
	CheckNetworkInterface(ctx context.Context, name string) error
	GetProjectState(ctx context.Context, name string) (*incus.ProjectState, error)
	GetImageContainerConfig(ctx context.Context, fingerprint string) (map[string]string, error)
}

// anyNode, in place of a node name, means that no particular node of the cluster is chosen.
const anyNode = ""

// PlannedChange is the input of the checks: the planned change of one App, and the clients for reading its server.
type PlannedChange struct {
	Kind renderer.Renderer // the App type
	Want plan.Request      // the desired configuration
	Plan plan.Plan
	Seen inventory.App // just read from the server; the instances in Plan may be from Terraform's state
	Site site.Site     // the server, project, profiles, network and pools that the App is deployed to

	Incus     Incus
	Reader    inventory.Reader
	Upstreams *traffic.Upstreams
	Volumes   *volume.Store
	Remotes   map[string]plan.ImageRemote
}

// Check returns the problems that would stop a change, and warnings for the user. The checks that depend on the image are in CheckInstances.
func Check(ctx context.Context, c PlannedChange) ([]inventory.Problem, error) {
	all := slices.Concat(c.planProblems(), c.nodeProblems(), c.balancerProblems(),
		image.Unsupported(c.Site.Server, c.Remotes, c.Want.App, c.Plan), c.bootProblems(), c.format0Problems())
	if len(c.Want.App.Upstreams) > 0 && !c.Plan.Empty() {
		upstreamsOfOtherApps := c.Want.Others.Uses
		found, err := c.Upstreams.Check(ctx, c.Want.App, upstreamsOfOtherApps)
		if err != nil {
			return nil, err
		}
		bridgeProblems, err := c.bridgeProblems(ctx)
		if err != nil {
			return nil, err
		}
		all = slices.Concat(all, found, bridgeProblems)
	}

	if !c.Site.NeedsResources { // no new instances, endpoint or volumes, so the profiles, network and pools were not read
		return all, nil
	}
	if found := append(c.missingObjectProblems(), c.profileProblems()...); len(found) > 0 {
		return append(all, found...), nil
	}

	for _, check := range []func(context.Context) ([]inventory.Problem, error){
		c.volumeProblems, c.writerProblems, c.newInstanceProblems, c.addressProblems, c.floatingProblems, c.endpointProblems, c.portProblems,
	} {
		found, err := check(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// missingObjectProblems returns a problem for each profile, network or pool that the App refers to and the server lacks.
func (c PlannedChange) missingObjectProblems() []inventory.Problem {
	var all []inventory.Problem
	for _, err := range c.Site.MissingErrors {
		p := inventory.Problem{Missing: true, Err: err}
		if network, is := errors.AsType[site.MissingNetwork](err); is {
			p.Network = string(network)
		}
		all = append(all, p)
	}
	return all
}

// floatingProblems checks the App's floating (VRRP) address against the network of the interface that will carry the address.
func (c PlannedChange) floatingProblems(ctx context.Context) ([]inventory.Problem, error) {
	if c.Want.App.Floating == nil {
		return nil, nil
	}

	floating := *c.Want.App.Floating
	_, devices := c.Site.Expand(renderer.Base(c.Want.App, app.Identity{})) // the devices of any replica, including those from profiles
	network := c.Site.Network
	for name, device := range devices {
		if device["type"] == "nic" && cmp.Or(device["name"], name) == floating.Interface {
			network = device["network"]
		}
	}
	return traffic.CheckFloating(ctx, c.Incus, c.Seen.Project, c.Want.App.Name, network, floating, c.Site.Mode == fleet.Cluster)
}

// endpointProblems checks the App's endpoint: the stable address that an Incus network forward or load balancer provides.
func (c PlannedChange) endpointProblems(ctx context.Context) ([]inventory.Problem, error) {
	if c.Want.Endpoint == nil {
		return nil, nil
	}
	endpoint := traffic.Endpoint{
		Incus: c.Incus, Reader: c.Reader, Want: c.Want.Endpoint, Network: c.Site.Network, Attached: c.Site.NetworkDetails, Before: c.Seen,
	}
	return endpoint.Check(ctx, c.Incus, c.Site.Mode == fleet.Cluster, c.Plan.Has(plan.Replace))
}

// deduplicate removes problems with a repeated message. Most checks run for each replica, and find the same problems for all of them.
func deduplicate(all []inventory.Problem) []inventory.Problem {
	seen := map[string]bool{}
	return slices.DeleteFunc(all, func(p inventory.Problem) bool {
		repeated := seen[p.Err.Error()]
		seen[p.Err.Error()] = true
		return repeated
	})
}

// format0Problems refuses to continue an update that a provider with storage format 0 has left unfinished. Its snapshots aren't restore points, so
// the old version would start on the data of the new one.
func (c PlannedChange) format0Problems() []inventory.Problem {
	for _, i := range c.Seen.Instances() {
		if i.Format0 && i.Config[app.KeySuspension] != "" {
			return []inventory.Problem{inventory.Refusal("an earlier provider has not finished the update of %s, and this provider can't roll its data back. "+
				"Apply once with the provider that you used before, and then upgrade", i.Name)}
		}
	}
	return nil
}
