package traffic

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// with adds an instance to the rules for its ports.
func (b balancer) with(s side, rules []inventory.Rule, i *inventory.Instance) []inventory.Rule {
	address, id := i.AddressFor(s.Address), withGeneration(i)
	if address == "" {
		return rules
	}
	for _, port := range s.ports(i) {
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

// without removes targets from rules. The rules stay, so that no other App can take their ports.
func without(rules []inventory.Rule, remove func(inventory.Target) bool) []inventory.Rule {
	for n := range rules {
		rules[n].Targets = slices.DeleteFunc(rules[n].Targets, remove)
	}
	return rules
}

// backendOf returns a function that reports whether a target is one of the instances. An instance without tags stands for all generations
// with its name.
func backendOf(instances ...*inventory.Instance) func(inventory.Target) bool {
	return func(t inventory.Target) bool {
		return slices.ContainsFunc(instances, func(i *inventory.Instance) bool {
			if i.Tags.App == "" {
				return t.Description == i.Name || strings.HasPrefix(t.Description, i.Name+"-g")
			}
			return t.Description == withGeneration(i)
		})
	}
}

// withGeneration identifies an instance through renames. It also makes the backend of a new instance differ from that of an old one with
// the same name and address: Incus ties a health check to an instance only when the load balancer changes.
func withGeneration(i *inventory.Instance) string {
	suffix := app.WithGeneration("", i.Tags.Generation)
	return strings.TrimSuffix(i.Name, suffix) + suffix
}

// unreachable returns the instances on offline nodes, of which only the names are known.
func unreachable(a inventory.App) (all []*inventory.Instance) {
	for _, name := range a.Unreachable() {
		all = append(all, &inventory.Instance{Name: name})
	}
	return all
}

func draining(r inventory.Rule) bool { return r.Description == inventory.Draining }

// withDraining changes the rules for clients. Its result also has a rule for the TCP backends that still run but get no new connections.
func withDraining(ours []inventory.Rule, runs func(inventory.Target) bool, change func([]inventory.Rule) []inventory.Rule) []inventory.Rule {
	drain := inventory.Rule{Protocol: "tcp", Description: inventory.Draining}
	for _, r := range ours {
		if draining(r) {
			drain.Port = r.Port
		}
		for _, t := range r.Targets {
			if r.Protocol == "tcp" && runs(t) && !slices.Contains(drain.Targets, t) {
				drain.Targets = append(drain.Targets, t)
			}
		}
	}
	next := change(slices.DeleteFunc(ours, draining))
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
