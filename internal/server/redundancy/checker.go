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
	// StartGracePeriod is the grace period after an instance's start in which it may fail its checks, for example while its node boots.
	StartGracePeriod = time.Minute
	// inspectTimeout is the timeout of one inspection. It is long enough for the checks of a few members to time out.
	inspectTimeout = 35 * time.Second

	// A member that seems broken is watched for confirmTime before a plan rebuilds it. With default settings, a PostgreSQL standby follows a
	// new primary within two rounds of Patroni, which take 10 seconds each.
	confirmTime     = 30 * time.Second
	confirmInterval = 5 * time.Second
)

// Types finds App types by name. An App type, such as postgres, knows how to configure and check one kind of software.
type Types interface {
	Get(name string) (renderer.Renderer, error)
}

// Checker runs health checks in deployed instances.
type Checker struct {
	Types   Types
	Prober  renderer.Prober
	Machine renderer.Machine
	Clock   retry.Clock
}

// Findings is the result of inspecting the cluster that an App's instances form.
type Findings struct {
	// IsUnknown is set if the checks were inconclusive, because they did not reach an instance or because the cluster has only just started.
	IsUnknown bool

	Outage   error             // set if the cluster as a whole is not healthy
	WayOut   string            // how to end the outage; may be empty
	Members  map[string]Member // by instance name
	Risks    map[string]string // describes each danger to a cluster that still works, under a stable key
	Warnings app.Warnings
}

// Member is the state of one cluster member.
type Member struct {
	renderer.Member
	// IsStarting is set if the member is not healthy yet, but has been running for less than StartGracePeriod.
	IsStarting bool
}

// ShouldInspect reports whether Inspect checks an App. The App's type must support inspections, and the App must not be stopped on purpose, or in the
// middle of its creation, a major upgrade or a restore.
func (c Checker) ShouldInspect(a inventory.App) bool {
	_, isInspector := c.typeOf(a).(renderer.Inspector)
	return isInspector && !a.Halted() && !a.Unfinished() && a.Upgraded() == nil && len(a.RestoredMembers()) == 0
}

// typeOf returns the type of an App, or nil if the App has no instances or the type is unknown.
func (c Checker) typeOf(a inventory.App) renderer.Renderer {
	if a.First() == nil {
		return nil
	}
	kind, _ := c.Types.Get(a.First().Tags.Type) // an unknown type is normal in the monitor, which only has the types that it can inspect
	return kind
}

// Inspect checks the cluster of an App once. The addresses of the instances must already have been read. before holds the previous findings, if any,
// which show whether a member is making progress.
func (c Checker) Inspect(ctx context.Context, a inventory.App, before Findings) Findings {
	if !c.ShouldInspect(a) {
		return Findings{}
	}
	kind := c.typeOf(a)
	ctx, stop := context.WithTimeout(ctx, inspectTimeout)
	defer stop()

	tracker := &accessTracker{} // records whether a request has failed to reach its instance
	cluster := clusterOf(kind, a)
	cluster.Prober = trackingProber{c.Prober, tracker}
	cluster.Machine = trackingMachine{c.Machine, tracker}
	if len(cluster.Running()) == 0 { // stopped instances are reported elsewhere
		return Findings{IsUnknown: true}
	}

	inspection := kind.(renderer.Inspector).Inspect(ctx, cluster)
	if tracker.failed.Load() || ctx.Err() != nil {
		return Findings{IsUnknown: true}
	}

	e := evidence{app: a, class: kind.Type().Class, inspection: inspection, previous: before, now: c.Clock.Now()}
	if seeder, ok := kind.(renderer.Seeder); ok { // such a type knows the folder with a member's data
		e.dataPath = seeder.Source(cluster.App).Path
	}
	return e.findings()
}

// Confirm is like Inspect, but for a plan, which has no earlier findings. If a member seems broken, Confirm repeats the inspection until the member
// recovers or confirmTime has passed.
func (c Checker) Confirm(ctx context.Context, a inventory.App) Findings {
	found := c.inspectBetweenCrashes(ctx, a, Findings{})
	suspects := found.brokenMembers()
	for end := c.Clock.Now().Add(confirmTime); len(suspects) > 0 && c.Clock.Now().Before(end); {
		if c.Clock.Sleep(ctx, confirmInterval) != nil {
			return Findings{IsUnknown: true}
		}
		found = c.inspectBetweenCrashes(ctx, a, found)
		suspects = slices.DeleteFunc(suspects, func(name string) bool { return !slices.Contains(found.brokenMembers(), name) })
	}

	for _, name := range found.brokenMembers() {
		if !slices.Contains(suspects, name) { // the member has only just failed, so leave the decision to the next plan
			m := found.Members[name]
			m.Condition = renderer.CatchingUp // unlike Broken, this condition causes no rebuild
			found.Members[name] = m
		}
	}
	return found
}

// inspectBetweenCrashes calls Inspect, and retries once if the result is unknown and a member is in a crash loop. No check can reach such a member
// while it is restarting.
func (c Checker) inspectBetweenCrashes(ctx context.Context, a inventory.App, before Findings) Findings {
	found := c.Inspect(ctx, a, before)
	hasCrashes := slices.ContainsFunc(a.Instances(), func(i *inventory.Instance) bool { return i.Crashing })
	if found.IsUnknown && hasCrashes && c.Clock.Sleep(ctx, confirmInterval) == nil {
		return c.Inspect(ctx, a, before)
	}
	return found
}

// brokenMembers returns the names of the members that are broken and past their grace period.
func (f Findings) brokenMembers() (names []string) {
	for name, m := range f.Members {
		if m.Condition == renderer.Broken && !m.IsStarting {
			names = append(names, name)
		}
	}
	return names
}

// MarkFaults sets the Fault of each instance that an apply should rebuild.
func (f Findings) MarkFaults(a inventory.App) {
	for _, name := range f.brokenMembers() {
		if _, i := a.Find(name); i != nil {
			othersHaveItsData := f.Members[name].Expendable
			i.Fault = &inventory.Fault{KeepsVolumes: !othersHaveItsData}
		}
	}
}

// clusterOf reconstructs the description of the cluster, which the App type needs for an inspection, from the tags of the instances.
func clusterOf(kind renderer.Renderer, a inventory.App) (c renderer.Cluster) {
	config := a.First().Config
	// The binding is a tag with the App's settings. Only an App that depends on other Apps has it, so ignore the error and go on without settings.
	c.App, _ = renderer.ParseBinding(kind.Type(), config[app.KeyBinding])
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
