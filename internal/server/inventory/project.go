package inventory

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Project is the instances of all Apps at one moment. An App has the Project from which it was read, so that no check lists them again.
type Project struct {
	Instances []incus.Instance
	Abandoned []incus.Instance // they are not among Instances; see the type Abandoned
}

// Lister lists instances.
type Lister interface {
	Profiles
	GetInstances(ctx context.Context, filter incus.InstancesFilter) ([]incus.Instance, error)
}

// ReadProject lists all instances. They have their state only with AllStates.
func ReadProject(ctx context.Context, server Lister, states States) (Project, error) {
	instances, err := server.GetInstances(ctx, incus.InstancesFilter{NoState: states != AllStates})
	if err != nil {
		return Project{}, fmt.Errorf("could not list the instances: %w", err)
	}
	return withoutAbandoned(ctx, server, instances)
}

// StateReader reads the states of instances.
type StateReader interface {
	Lister
	GetInstanceFull(ctx context.Context, name string) (*incus.Instance, error)
}

// WithStates returns the project with the states of the instances that match, unless they are stopped.
func (p Project) WithStates(ctx context.Context, server StateReader, matches func(incus.Instance) bool) (Project, error) {
	p.Instances = slices.Clone(p.Instances)
	for n, raw := range p.Instances {
		if raw.State != nil || raw.Status == incus.StatusStopped || !matches(raw) {
			continue
		}
		full, err := server.GetInstanceFull(ctx, raw.Name)
		if err != nil {
			return ReadProject(ctx, server, AllStates) // the instance may be gone, or its node offline
		}
		p.Instances[n] = *full
	}
	return p, nil
}

// Where returns the instances that match.
func (p Project) Where(matches func(incus.Instance) bool) []incus.Instance {
	return slices.DeleteFunc(slices.Clone(p.Instances), func(raw incus.Instance) bool { return !matches(raw) })
}

// Pools returns the pools of all mounted volumes. A restricted client may be unable to list the pools.
func (p Project) Pools() (pools []string) {
	for _, raw := range p.Instances {
		for _, m := range MountsOf(raw.Devices) {
			pools = append(pools, m.Pool)
		}
	}
	return pools
}

// OfApp returns the instances of some Apps.
func (p Project) OfApp(names ...string) []incus.Instance {
	return p.Where(func(raw incus.Instance) bool { return slices.Contains(names, raw.Config[app.KeyApp]) })
}

// OfOwner returns the instances of the Apps that have their restore points together; none if owner is empty.
func (p Project) OfOwner(owner string) []incus.Instance {
	return p.Where(func(raw incus.Instance) bool { return owner != "" && app.OwnerOf(raw.Config) == owner })
}

// OfGroup returns the instances of an owner, or of an App and the upstreams that it restores.
func (p Project) OfGroup(name string) []incus.Instance {
	apps := []string{name}
	for _, raw := range p.OfApp(name) {
		apps = append(apps, app.Restores(raw.Config)...)
	}
	return append(p.OfOwner(name), p.OfApp(apps...)...)
}

// Down names the stacks and Apps of some instances whose replicas are not in service, or have started after a time.
func (p Project) Down(instances []incus.Instance, since time.Time) (names []string) {
	for _, was := range instances {
		serves := func(now incus.Instance) bool {
			isSame := now.Config[app.KeyApp] == was.Config[app.KeyApp] && now.Config[app.KeyReplica] == was.Config[app.KeyReplica]
			isCommitted := now.Config[app.KeyPhase] == string(app.Active) && now.Config[app.KeyPaused] == ""
			return isSame && isCommitted && now.Running() && !now.LastUsedAt.After(since)
		}
		isServer := was.Config[app.KeyApp] != "" && was.Config[app.KeyEnds] != app.MustEnd
		if isServer && !slices.ContainsFunc(p.Instances, serves) {
			names = append(names, cmp.Or(app.OwnerOf(was.Config), was.Config[app.KeyApp]))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}
