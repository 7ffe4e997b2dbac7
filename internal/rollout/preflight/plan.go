package preflight

import (
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/project"
)

// planProblems returns a problem if the plan itself was rejected, if the name of a new instance is taken, if an offline node may hold instances of
// the App, or if an instance that must be deleted is protected.
func (c PlannedChange) planProblems() []inventory.Problem {
	var all []inventory.Problem
	add := func(format string, args ...any) {
		all = append(all, inventory.Problem{Err: fmt.Errorf(format, args...)})
	}

	if c.Plan.Strategy == plan.Refused {
		add("%w: %s", inventory.ErrRefused, c.Plan.Reason)
	}

	for _, t := range c.Plan.Tasks {
		for _, name := range c.Plan.NewNames(t) {
			if c.Seen.Taken[name] {
				add("%w: instance %q already exists and doesn't belong to App %q: rename or delete it, or choose another name for the App",
					inventory.ErrExists, name, c.Want.App.Name)
			}
		}
	}

	if onOfflineNodes := c.Seen.Hidden; len(onOfflineNodes) > 0 && c.Plan.Has(plan.Create) {
		add("%w: the server can't read %s, which may belong to this App. Bring the node back and apply again",
			inventory.ErrOffline, inventory.Joined(onOfflineNodes))
	}

	for _, t := range c.Plan.Tasks {
		deleted := slices.Clone(t.Discard) // leftover instances of earlier applies
		if t.Current != nil && (t.Action == plan.Replace || t.Action == plan.Remove) {
			deleted = append(deleted, t.Current)
		}
		for _, i := range deleted {
			if i.Protected() {
				add("%w: instance %s would be deleted, but is protected from deletion (security.protection.delete): unset that key first",
					inventory.ErrRefused, i.Name)
			}
		}
	}
	return all
}

// Advice returns the App type's warnings about the configuration, if the type gives any.
func Advice(c PlannedChange) (all []inventory.Problem) {
	adviser, advises := c.Kind.(renderer.Adviser)
	if !advises {
		return nil
	}
	for _, w := range adviser.Advise(c.Want.App) {
		all = append(all, inventory.Warning(w.Title, "%s", w.Text).As(w.Kind))
	}
	return all
}

// nodeProblems returns a problem for each cluster group or node that the App needs and that is unknown or offline. It also warns about each stopped
// instance that will be started before its update.
func (c PlannedChange) nodeProblems() []inventory.Problem {
	var all []inventory.Problem
	if c.Want.Group != "" {
		switch nodes := c.Site.Group(c.Want.Group); {
		case c.Site.Mode == fleet.Standalone:
			all = append(all, inventory.Problem{Err: fmt.Errorf("cluster_group %q: the server is not a cluster", c.Want.Group)})
		case len(nodes) == 0:
			all = append(all, inventory.Problem{Missing: true, Err: fmt.Errorf("cluster group %q has no node", c.Want.Group)})
		}
	}

	for _, t := range c.Plan.Tasks {
		stoppedUnexpectedly := t.WasStopped() && !t.Current.Halted // not by the argument running = false
		startsReplicasTogether := c.Plan.Joint                     // all old instances stop, and then all new ones start, so the warning wouldn't apply
		if stoppedUnexpectedly && !startsReplicasTogether {
			all = append(all, inventory.Problem{WarningTitle: "Instance is stopped", Err: fmt.Errorf("%s is stopped. "+
				"It will be started before the update, so that a rollback is possible", t.Current.Name)})
		}
		if t.Action == plan.Skip && c.Want.OfflineNodes == plan.FailOffline { // the plan skips replicas on offline nodes
			all = append(all, inventory.Problem{Err: fmt.Errorf("%w: replica %q: %s, and offline_nodes is \"fail\"",
				inventory.ErrRefused, t.Replica.Key, t.Reasons[0])})
		}
		if !t.Creates() || t.Replica.Node == "" {
			continue
		}
		if _, known := c.Site.Fleet.Node(t.Replica.Node); !known {
			all = append(all, inventory.Problem{Missing: true, Err: fmt.Errorf("node %q of replica %q is not known to the server: its nodes are %s",
				t.Replica.Node, t.Replica.Key, c.Site.Names())})
		}
	}
	return all
}

// balancerProblems returns a problem if the plan replaces a backend of a load balancer while any node is offline. Incus 7.0 would reject that change
// in the middle of the rollout.
func (c PlannedChange) balancerProblems() []inventory.Problem {
	offline := c.Site.Offline()
	// Forwards lists the App's endpoints. An endpoint that has backends is an Incus load balancer.
	balancerIndex := slices.IndexFunc(c.Seen.Forwards, func(f inventory.Forward) bool { return len(f.Backends) > 0 })
	if len(offline) == 0 || balancerIndex < 0 || !c.Plan.ReplacesActive() {
		return nil
	}
	return []inventory.Problem{{Err: fmt.Errorf("%w: the backends of %s change, but Incus changes no load balancer while a node is offline: %s. "+
		"Bring the node back, or remove it from the cluster", inventory.ErrRefused, c.Seen.Forwards[balancerIndex].ListenAddress, inventory.Joined(offline))}}
}

// bootProblems returns a problem if the argument `restart` or `stop_timeout` can't take effect on this server or in this project.
func (c PlannedChange) bootProblems() []inventory.Problem {
	if !c.Plan.Has(plan.Create, plan.Replace, plan.Update, plan.Start) {
		return nil
	}
	var all []inventory.Problem
	if !c.Site.Boot.CanAutorestart && c.Want.App.Lifecycle.Restart != nil {
		all = append(all, inventory.Problem{Err: fmt.Errorf("%w: Incus %s never restarts instances. Remove the argument restart, "+
			"or upgrade to Incus 6.0.2, or 6.5 or later.\n%s", inventory.ErrRefused, c.Site.Version, c.Site.Server.WhereToUpgrade())})
	}

	// Incus takes its stop timeout from a low-level setting, which a restricted project may forbid.
	if !c.Site.Boot.AllowsShutdownTimeout && c.Want.App.Lifecycle.StopTimeout != 0 {
		all = append(all, inventory.Problem{WarningTitle: "Short stop timeout", Err: fmt.Errorf("project %s does not allow low-level settings, "+
			"so stop_timeout has no effect on a container image: Incus kills it one second after asking it to stop. Other instances get their "+
			"stop_timeout from the provider, but only 30s when the server shuts down. To change this, set %s = allow on the project",
			c.Site.Project, project.LowLevelKey(c.Want.App.VM))})
	}
	return all
}
