package traffic

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file edits the rules of an OVN load balancer in memory. A rule is a listen port with its targets. Incus calls a target a backend, and the two
// words mean the same here. The description of each target identifies its instance by name and generation, the number that increases with each replacement
// of a replica.

// withBackend adds an instance as a target to the rule for each of its ports, and creates the rules that are missing. It changes nothing if the
// instance has no address of the load balancer's IP version.
func (b balancer) withBackend(lb balancerAddress, rules []inventory.Rule, i *inventory.Instance) []inventory.Rule {
	address, id := i.AddressFor(lb.Address), backendID(i)
	if address == "" {
		return rules
	}

	for _, port := range lb.ports(i) {
		listen := strconv.Itoa(port.Listen)
		at := slices.IndexFunc(rules, func(r inventory.Rule) bool { return r.Protocol == port.Protocol && r.Port == listen })
		if at < 0 {
			at, rules = len(rules), append(rules, inventory.Rule{Protocol: port.Protocol, Port: listen})
		}

		name := fmt.Sprintf("%s/%s:%d", b.listeners.owner, id, port.Target)
		rules[at].Targets = slices.DeleteFunc(rules[at].Targets, func(t inventory.Target) bool { return t.Name == name })
		rules[at].Targets = append(rules[at].Targets, inventory.Target{Name: name, Description: id, Address: address, Port: strconv.Itoa(port.Target)})
	}
	return rules
}

// withoutTargets removes the targets for which remove returns true. Empty rules stay, so that no other App can take their ports.
func withoutTargets(rules []inventory.Rule, remove func(inventory.Target) bool) []inventory.Rule {
	for n := range rules {
		rules[n].Targets = slices.DeleteFunc(rules[n].Targets, remove)
	}
	return rules
}

// isTargetOf returns a function that reports whether a target belongs to one of the instances. An instance without tags, as returned by
// offlineInstances, matches all generations with its name.
func isTargetOf(instances ...*inventory.Instance) func(inventory.Target) bool {
	return func(t inventory.Target) bool {
		return slices.ContainsFunc(instances, func(i *inventory.Instance) bool {
			if i.Tags.App == "" {
				return t.Description == i.Name || strings.HasPrefix(t.Description, i.Name+"-g")
			}
			return t.Description == backendID(i)
		})
	}
}

// backendID returns the name of an instance including its generation, such as "web-0-g2", which stays the same if the instance is renamed. It also
// distinguishes a new instance from an old one with the same name and address, so that a replacement always changes the load balancer. Without a change,
// Incus would not attach its health check to the new instance.
func backendID(i *inventory.Instance) string {
	suffix := app.WithGeneration("", i.Tags.Generation)
	return strings.TrimSuffix(i.Name, suffix) + suffix
}

// offlineInstances returns the App's instances on offline nodes. Only their names are known.
func offlineInstances(a inventory.App) (all []*inventory.Instance) {
	for _, name := range a.Unreachable() {
		all = append(all, &inventory.Instance{Name: name})
	}
	return all
}

func isDrainingRule(r inventory.Rule) bool { return r.Description == inventory.Draining }

// withDraining applies change to those of the App's rules (ours) that clients use, and maintains one additional rule for draining.
//
// OVN cuts the open connections of an instance that is no longer a target of any rule. The draining rule prevents that: on a port that no client uses, it
// lists the TCP targets that get no new connections but are still running. A new draining rule gets a free port only when the rules are written.
func withDraining(ours []inventory.Rule, isRunning func(inventory.Target) bool, change func([]inventory.Rule) []inventory.Rule) []inventory.Rule {
	// Start with all running TCP targets, and then drop those that still serve clients after the change.
	drain := inventory.Rule{Protocol: "tcp", Description: inventory.Draining}
	for _, r := range ours {
		if isDrainingRule(r) {
			drain.Port = r.Port
		}
		for _, t := range r.Targets {
			if r.Protocol == "tcp" && isRunning(t) && !slices.Contains(drain.Targets, t) {
				drain.Targets = append(drain.Targets, t)
			}
		}
	}

	next := change(slices.DeleteFunc(ours, isDrainingRule))
	drain.Targets = slices.DeleteFunc(drain.Targets, func(old inventory.Target) bool {
		return slices.ContainsFunc(next, func(r inventory.Rule) bool {
			return slices.ContainsFunc(r.Targets, func(t inventory.Target) bool { return t.Description == old.Description })
		})
	})
	if len(drain.Targets) == 0 {
		return next
	}
	return append(next, drain)
}
