package inventory

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Incus is the subset of the Incus API that Reader uses.
type Incus interface {
	fleet.Incus
	fleet.PoolLister
	GetProject(ctx context.Context, name string) (*incus.Project, error)
	Lister
	GetInstanceFull(ctx context.Context, name string) (*incus.Instance, error)
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
	GetNetworkForwards(ctx context.Context, network string) ([]incus.NetworkForward, error)
	GetNetworkLoadBalancers(ctx context.Context, network string) ([]incus.NetworkLoadBalancer, error)
}

// Reader reads Apps from a server.
type Reader struct {
	Incus  Incus
	Clock  retry.Clock
	States States
	Known  Project // is used instead of a new list, unless it is empty
}

// States selects the instances for which Reader fetches runtime state, such as IP addresses. On Incus 6.0.4, including the state makes listing
// eight times slower.
type States int

// The values of States.
const (
	OwnStates States = iota // only the requested App's instances
	AllStates               // all instances: fastest if many Apps are read at about the same time
	NoStates
)

// Project returns the name of the Incus project that r reads from.
func (r Reader) Project() string { return cmp.Or(r.Incus.Project(), "default") }

// Read reads an App's instances and endpoints, and the cluster's nodes. Details of instances on offline nodes come from prior, because the
// server reports only their names. If prior.Type is set, instances of other App types are left out.
func (r Reader) Read(ctx context.Context, name string, prior App) (App, error) {
	if r.States == AllStates && len(prior.Replicas) == 0 {
		r.States = OwnStates // a new App probably has no instances
	}
	a, nodes, err := r.settled(ctx, name)
	if err != nil {
		return a, err
	}
	a.restoreTags(prior)
	a.Keep(prior.Type)
	if len(a.Project.Instances) == 0 {
		// Check that the project exists: Incus also returns an empty instance list for a missing project.
		if _, err := r.Incus.GetProject(ctx, r.Project()); err != nil {
			return a, fmt.Errorf("could not read project %q: %w", r.Project(), err)
		}
	}
	if err := r.readDefaults(ctx, a); err != nil {
		return a, err
	}
	a.recall(prior, nodes)
	a.demoteUndecided()
	a.retireOldCluster()
	a.Locate(nodes)
	r.detectDHCPFailures(ctx, a)
	if err := r.readPools(ctx, &a, nodes); err != nil {
		return a, err
	}
	if len(a.Replicas) == 0 {
		a.Pools = slices.Compact(slices.Sorted(slices.Values(prior.MountedPools())))
	}
	if a.Network == "" && len(prior.Forwards) > 0 {
		a.Network = prior.Forwards[0].Network // an endpoint can outlive the App's instances
	}
	if a.Network != "" {
		a.Forwards, err = r.endpoints(ctx, a.Network, name, a.mayUseOVN())
	}
	return a, err
}

const settleTries = 6

// settled lists an App's instances and the cluster's nodes, retrying while an instance on an online node looks unreachable. Incus 6.0.4
// reports stopping instances that way, even on a standalone server.
func (r Reader) settled(ctx context.Context, name string) (App, fleet.Fleet, error) {
	for try := 1; ; try++ {
		a, err := r.List(ctx, name)
		if err != nil {
			return a, fleet.Fleet{}, err
		}
		nodes, err := fleet.Read(ctx, r.Incus) // read the nodes last: listing instances is slow if a node has just gone offline
		if err != nil || !a.settling(nodes) || try == settleTries {
			return a, nodes, err
		}
		r.Known = Project{}
		ctx = incus.Uncached(ctx)
		if err := r.Clock.Sleep(ctx, retry.BusyDelay); err != nil {
			return a, nodes, err
		}
	}
}

// settling reports whether the server lists an instance as unreachable although its node is online.
func (a App) settling(f fleet.Fleet) bool {
	for _, location := range a.hiddenOn {
		if node, known := f.Node(location); f.Mode == fleet.Standalone || known && node.Online() {
			return true
		}
	}
	return false
}

// ManagedNetwork returns the first managed network that a NIC is attached to, in order of device name, or "" if there is none.
func ManagedNetwork(devices map[string]map[string]string) string {
	for _, name := range sortedKeys(devices) {
		if d := devices[name]; d["type"] == "nic" && app.NetworkOf(d) != "" {
			return app.NetworkOf(d)
		}
	}
	return ""
}

// readDefaults fills in Instance.Defaults from the profiles.
func (r Reader) readDefaults(ctx context.Context, a App) error {
	all := slices.DeleteFunc(a.Instances(), func(i *Instance) bool { return len(i.OwnDevices) == len(i.Mounts) })
	if len(all) == 0 {
		return nil
	}
	profiles, err := r.Incus.GetProfiles(ctx)
	if err != nil {
		return fmt.Errorf("could not list the profiles: %w", err)
	}
	for _, i := range all {
		i.Defaults = map[string]map[string]string{}
		for _, name := range i.Profiles { // later profiles override earlier ones
			for _, profile := range profiles {
				if profile.Name == name {
					maps.Copy(i.Defaults, profile.Devices)
				}
			}
		}
	}
	return nil
}

// readPools sets Mount.Local for all mounted volumes.
func (r Reader) readPools(ctx context.Context, a *App, nodes fleet.Fleet) error {
	if nodes.Mode != fleet.Cluster {
		return nil
	}
	var pools []fleet.Pool
	for _, i := range a.Instances() {
		if len(i.Mounts) == 0 || i.Unreachable() {
			continue // Mount.Local was restored from the prior state
		}
		if pools == nil {
			var err error
			if pools, err = fleet.Pools(ctx, r.Incus, a.MountedPools()...); err != nil {
				return fmt.Errorf("could not read the storage pools of the App's volumes: %w", err)
			}
		}
		for device, m := range i.Mounts {
			m.Local = fleet.ReachOf(pools, m.Pool) == fleet.Local
			i.Mounts[device] = m
		}
	}
	return nil
}
