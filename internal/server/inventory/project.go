package inventory

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Project holds all instances of an Incus project at one moment. An App keeps the Project that it was read from, so that later checks don't have to
// list the instances again.
type Project struct {
	Instances []incus.Instance
	Abandoned []incus.Instance // left behind on an offline node, and not included in Instances; see type Abandoned
}

// Lister lists instances.
type Lister interface {
	Profiles
	GetInstances(ctx context.Context, filter incus.InstancesFilter) ([]incus.Instance, error)
}

// ReadProject lists all instances of the project. Their runtime state, such as IP addresses, is included only if states is AllStates.
func ReadProject(ctx context.Context, server Lister, states States) (Project, error) {
	instances, err := server.GetInstances(ctx, incus.InstancesFilter{NoState: states != AllStates})
	if err != nil {
		return Project{}, fmt.Errorf("could not list the instances: %w", err)
	}
	for _, raw := range instances { // messages name other workloads, and a shared env file may have these names too
		mask.Of(ctx).Public(raw.Name, raw.Config[app.KeyService])
	}
	return splitAbandoned(ctx, server, instances)
}

// StateReader can also read the runtime state of a single instance.
type StateReader interface {
	Lister
	GetInstanceFull(ctx context.Context, name string) (*incus.Instance, error)
}

// WithStates returns a copy of the project that includes the runtime state of the matching instances, except for stopped ones. If an instance can't
// be read, it lists the whole project again with all states.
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

// Pools returns the storage pools of all mounted volumes, possibly with duplicates. It is useful for a restricted client, which may not be allowed to
// list the pools.
func (p Project) Pools() (pools []string) {
	for _, raw := range p.Instances {
		for _, m := range MountsOf(raw.Devices) {
			pools = append(pools, m.Pool)
		}
	}
	return pools
}

// OfApp returns the instances of the named Apps.
func (p Project) OfApp(names ...string) []incus.Instance {
	return p.Where(func(raw incus.Instance) bool { return slices.Contains(names, raw.Config[app.KeyApp]) })
}

// OfOwner returns the instances of the stack named owner. It returns none if owner is empty.
func (p Project) OfOwner(owner string) []incus.Instance {
	return p.Where(func(raw incus.Instance) bool { return owner != "" && app.StackOf(raw.Config) == owner })
}

// OfGroup returns the instances that share the restore points of the named stack or App. For a stack, these are its own instances. For an App, they
// also include the instances of the Apps that it depends on with restore = true.
func (p Project) OfGroup(name string) []incus.Instance {
	apps := []string{name}
	for _, raw := range p.OfApp(name) {
		apps = append(apps, app.RestoreUpstreams(raw.Config)...)
	}
	return append(p.OfOwner(name), p.OfApp(apps...)...)
}

// DownWorkloads checks the replicas to which the given instances belong, and returns the sorted names of the stacks and Apps that have a replica down. A
// replica is down if it has no running active instance, or if that instance started after since and so may still be starting up. Jobs that
// are meant to exit are ignored.
func (p Project) DownWorkloads(instances []incus.Instance, since time.Time) (names []string) {
	for _, member := range instances {
		serves := func(current incus.Instance) bool {
			isSame := current.Config[app.KeyApp] == member.Config[app.KeyApp] && current.Config[app.KeyReplica] == member.Config[app.KeyReplica]
			// Automatic restarts are off while an instance is being stopped, and until its rollout is committed. It doesn't count in either case.
			isCommitted := current.Config[app.KeyPhase] == string(app.Active) && current.Config[app.KeyRestartsOff] == ""
			return isSame && isCommitted && current.Running() && !current.LastUsedAt.After(since)
		}
		mustKeepRunning := member.Config[app.KeyApp] != "" && member.Config[app.KeyExitPolicy] != app.MustEnd
		if mustKeepRunning && !slices.ContainsFunc(p.Instances, serves) {
			names = append(names, cmp.Or(app.StackOf(member.Config), member.Config[app.KeyApp]))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}
