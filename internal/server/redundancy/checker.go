package redundancy

import (
	"context"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

const (
	// StartTime is how long an instance may fail its checks after its start, for example while its node boots.
	StartTime = time.Minute
	// inspectLimit is the time for one inspection. It lets a few members time out.
	inspectLimit = 35 * time.Second

	// A member that seems broken is watched for confirmTime before a plan rebuilds it. With default settings, a PostgreSQL standby follows a
	// new primary within two rounds of Patroni, which take 10 seconds each.
	confirmTime  = 30 * time.Second
	confirmPause = 5 * time.Second
)

// Types finds App types by name.
type Types interface {
	Get(name string) (renderer.Renderer, error)
}

// Checker runs health checks in deployed instances.
type Checker struct {
	Types   Types
	Look    renderer.Prober
	Machine renderer.Machine
	Clock   retry.Clock
}

// Findings is what a Checker has found in the cluster of an App.
type Findings struct {
	// IsUnknown is set if the checks say nothing, because they didn't reach an instance, or because the cluster has only just started.
	IsUnknown bool

	Outage   error
	Members  map[string]Member // by instance name
	Risks    map[string]string
	Warnings app.Warnings
}

// Member is the state of one member.
type Member struct {
	renderer.Member
	// IsStarting is set if it is not healthy yet, but has run for less than StartTime.
	IsStarting bool
}

// Inspects reports whether Inspect has anything to do for an App.
func (c Checker) Inspects(a inventory.App) bool {
	_, isInspector := c.typeOf(a).(renderer.Inspector)
	return isInspector && !a.Halted() && !a.Unfinished() && a.Upgraded() == nil && len(a.Returning()) == 0
}

func (c Checker) typeOf(a inventory.App) renderer.Renderer {
	if a.First() == nil {
		return nil
	}
	kind, _ := c.Types.Get(a.First().Tags.Type) // the monitor has only the types that it can inspect
	return kind
}

// Inspect checks the cluster of an App once. The instances must have their addresses. before has the previous findings, if there are any.
func (c Checker) Inspect(ctx context.Context, a inventory.App, before Findings) Findings {
	if !c.Inspects(a) {
		return Findings{}
	}
	kind := c.typeOf(a)
	ctx, stop := context.WithTimeout(ctx, inspectLimit)
	defer stop()

	access := &access{}
	cluster := clusterOf(kind, a)
	cluster.Look = notingLook{c.Look, access}
	cluster.Machine = notingMachine{c.Machine, access}
	if len(cluster.Running()) == 0 { // a stopped instance is reported as such
		return Findings{IsUnknown: true}
	}

	seen := kind.(renderer.Inspector).Inspect(ctx, cluster)
	if access.failed.Load() || ctx.Err() != nil {
		return Findings{IsUnknown: true}
	}

	e := evidence{app: a, class: kind.Type().Class, seen: seen, before: before, now: c.Clock.Now()}
	if seeder, ok := kind.(renderer.Seeder); ok {
		e.dataPath = seeder.Source(cluster.App).Path
	}
	return e.weigh()
}

// Confirm is Inspect for a plan, which has no earlier findings. It watches a member that seems broken until that is certain, or no longer true.
func (c Checker) Confirm(ctx context.Context, a inventory.App) Findings {
	found := c.inspectBetweenCrashes(ctx, a, Findings{})
	suspects := found.broken()
	for end := c.Clock.Now().Add(confirmTime); len(suspects) > 0 && c.Clock.Now().Before(end); {
		if c.Clock.Sleep(ctx, confirmPause) != nil {
			return Findings{IsUnknown: true}
		}
		found = c.inspectBetweenCrashes(ctx, a, found)
		suspects = slices.DeleteFunc(suspects, func(name string) bool { return !slices.Contains(found.broken(), name) })
	}

	for _, name := range found.broken() {
		if !slices.Contains(suspects, name) { // it has only just failed, and the next plan decides
			m := found.Members[name]
			m.Condition = renderer.CatchingUp
			found.Members[name] = m
		}
	}
	return found
}

// inspectBetweenCrashes tries again if the result is unknown and a member keeps crashing, because no check reaches it between two runs.
func (c Checker) inspectBetweenCrashes(ctx context.Context, a inventory.App, before Findings) Findings {
	found := c.Inspect(ctx, a, before)
	hasCrashes := slices.ContainsFunc(a.Instances(), func(i *inventory.Instance) bool { return i.Crashing })
	if found.IsUnknown && hasCrashes && c.Clock.Sleep(ctx, confirmPause) == nil {
		return c.Inspect(ctx, a, before)
	}
	return found
}

func (f Findings) broken() (names []string) {
	for name, m := range f.Members {
		if m.Condition == renderer.Broken && !m.IsStarting {
			names = append(names, name)
		}
	}
	return names
}

// MarkFaults sets the Fault of each instance that an apply should rebuild.
func (f Findings) MarkFaults(a inventory.App) {
	for _, name := range f.broken() {
		if _, i := a.Find(name); i != nil {
			i.Fault = &inventory.Fault{KeepsVolumes: !f.Members[name].Expendable}
		}
	}
}

// clusterOf rebuilds what an App type needs to know from the tags of the instances.
func clusterOf(kind renderer.Renderer, a inventory.App) (c renderer.Cluster) {
	config := a.First().Config
	c.App, _ = renderer.ParseBinding(kind.Type(), config[app.KeyBinding]) // an App without upstreams has none
	c.App.Name = a.Name
	c.App.Config = config
	c.App.Replicas = replicasOf(a)

	for _, key := range a.Keys() {
		if i := a.Replicas[key].Active; i != nil && !i.Unreachable() {
			peer := renderer.Peer{Target: targetOf(i), Replica: key, Generation: i.Tags.Generation, Active: true, Running: i.Running(), Node: i.Node}
			c.Peers = append(c.Peers, peer)
		}
	}
	return c
}

func targetOf(i *inventory.Instance) renderer.Target {
	return renderer.Target{Instance: i.Name, Addresses: i.Addresses(), Process: renderer.ProcessOf(i.Config)}
}
