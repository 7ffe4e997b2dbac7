// Package preflight finds the problems that would stop a rollout, before anything is changed. It only reads, and `terraform plan` and
// `terraform apply` run the same checks.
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

// PlannedChange is a planned change of an App, with the means to look at its server.
type PlannedChange struct {
	Kind renderer.Renderer
	Want plan.Request
	Plan plan.Plan
	Seen inventory.App // just read from the server; the instances in Plan may be from Terraform's state
	Site site.Site

	Incus     Incus
	Reader    inventory.Reader
	Upstreams *traffic.Upstreams
	Volumes   *volume.Store
	Remotes   map[string]plan.ImageRemote
}

// Check returns the problems that would stop a change, and notices for the user. CheckInstances adds those that depend on the image.
func Check(ctx context.Context, c PlannedChange) ([]inventory.Problem, error) {
	all := slices.Concat(c.planProblems(), c.nodeProblems(), c.balancerProblems(),
		image.Unsupported(c.Site.Server, c.Remotes, c.Want.App, c.Plan), c.bootProblems())
	if len(c.Want.App.Upstreams) > 0 && !c.Plan.Empty() {
		found, err := c.Upstreams.Check(ctx, c.Want.App, c.Want.Others.Uses)
		if err != nil {
			return nil, err
		}
		ofStacks, err := c.bridgeProblems(ctx)
		if err != nil {
			return nil, err
		}
		all = slices.Concat(all, found, ofStacks)
	}
	if !c.Site.Attaches {
		return all, nil
	}
	if found := append(c.missing(), c.profileProblems()...); len(found) > 0 {
		return append(all, found...), nil
	}
	for _, check := range []func(context.Context) ([]inventory.Problem, error){
		c.volumeProblems, c.writerProblems, c.newcomerProblems, c.addressProblems, c.floatingProblems, c.endpointProblems, c.portProblems,
	} {
		found, err := check(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

func (c PlannedChange) missing() []inventory.Problem {
	var all []inventory.Problem
	for _, err := range c.Site.Missing {
		p := inventory.Problem{Missing: true, Err: err}
		if network, is := errors.AsType[site.MissingNetwork](err); is {
			p.Network = string(network)
		}
		all = append(all, p)
	}
	return all
}

func (c PlannedChange) floatingProblems(ctx context.Context) ([]inventory.Problem, error) {
	if c.Want.App.Floating == nil {
		return nil, nil
	}
	floating := *c.Want.App.Floating
	_, devices := c.Site.Expand(renderer.Base(c.Want.App, app.Identity{}))
	network := c.Site.Network
	for name, device := range devices {
		if device["type"] == "nic" && cmp.Or(device["name"], name) == floating.Interface {
			network = device["network"]
		}
	}
	return traffic.CheckFloating(ctx, c.Incus, c.Seen.Project, c.Want.App.Name, network, floating, c.Site.Mode == fleet.Cluster)
}

func (c PlannedChange) endpointProblems(ctx context.Context) ([]inventory.Problem, error) {
	if c.Want.Endpoint == nil {
		return nil, nil
	}
	endpoint := traffic.Endpoint{Incus: c.Incus, Reader: c.Reader, Want: c.Want.Endpoint, Network: c.Site.Network, Attached: c.Site.Attached, Before: c.Seen}
	return endpoint.Check(ctx, c.Incus, c.Site.Mode == fleet.Cluster, c.Plan.Has(plan.Replace))
}

// once removes repeated problems, because most replicas have the same ones.
func once(all []inventory.Problem) []inventory.Problem {
	said := map[string]bool{}
	return slices.DeleteFunc(all, func(p inventory.Problem) bool {
		repeated := said[p.Err.Error()]
		said[p.Err.Error()] = true
		return repeated
	})
}
