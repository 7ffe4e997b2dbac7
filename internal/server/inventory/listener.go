package inventory

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file defines Listener, a common representation of Incus network forwards and load balancers. Several Apps can share one listen address, so the
// listener's tags record which App owns which port: app.KeyApp and app.KeyProject if one App owns a whole forward, and otherwise app.KeyOwners.

// ListenerID identifies a Listener.
type ListenerID struct {
	Network  string
	Address  string
	Balanced bool // a load balancer, not a network forward
}

// Listener is a network forward or a load balancer, with the ports of all Apps that share its address.
type Listener struct {
	ListenerID
	Description string
	Config      map[string]string // nil if the listener doesn't exist
	Rules       []Rule
}

// Rule forwards one port of a Listener to its targets.
type Rule struct {
	Owner       Owner // empty if a user has added the rule
	Protocol    string
	Port        string // users may also write lists and ranges
	Description string
	Targets     []Target // exactly one in a forward; none if the port is only reserved for its owner
}

// Target is where a Rule sends connections. Only the backends of a load balancer have a name and a description.
type Target struct{ Name, Description, Address, Port string }

// Owner identifies the App that owns a rule, as "<project>/<App>". Apps in different projects may have the same name and share a network.
type Owner string

// Owner returns the Owner for the named App in the reader's project.
func (r Reader) Owner(name string) Owner { return Owner(r.Project() + "/" + name) }

// Split returns the project and the name of the App.
func (o Owner) Split() (project, name string) {
	project, name, _ = strings.Cut(string(o), "/")
	return project, name
}

// Text names the App for a message.
func (o Owner) Text() string {
	project, name := o.Split()
	return fmt.Sprintf("App %q in project %q", name, project)
}

func (r Rule) key() string { return r.Protocol + "/" + r.Port }

// Draining is the description of a special rule that keeps draining instances as backends, on a port that no client uses. OVN 25.03 translates an
// instance's replies only while the instance is a backend of some port, so removing it at once would cut off its open connections.
const Draining = "homelabops: instances that are being drained"

// Covers reports whether the rule applies to a port.
func (r Rule) Covers(protocol, port string) bool {
	number, _ := strconv.Atoi(port)
	return r.Protocol == protocol && slices.ContainsFunc(strings.Split(r.Port, ","), func(span string) bool {
		first, last, _ := strings.Cut(strings.TrimSpace(span), "-")
		from, _ := strconv.Atoi(first)
		to, _ := strconv.Atoi(cmp.Or(last, first))
		return 0 < from && from <= number && number <= to
	})
}

// FreePort returns the highest TCP port that is used by neither the listener's rules nor those in more.
func (l Listener) FreePort(more []Rule) string {
	for number := 65535; ; number-- {
		port := strconv.Itoa(number)
		if !slices.ContainsFunc(slices.Concat(l.Rules, more), func(r Rule) bool { return r.Covers("tcp", port) }) {
			return port
		}
	}
}

// Exists reports whether the listener exists on the server.
func (l Listener) Exists() bool { return l.Config != nil }

// Foreign reports whether the listener exists and was not created by the provider.
func (l Listener) Foreign() bool {
	return l.Exists() && l.Config[app.KeyApp] == "" && l.Config[app.KeyOwners] == ""
}

// soleOwner returns the App that owns the whole listener according to the tags, or "" if there is none.
func (l Listener) soleOwner() Owner {
	if l.Config[app.KeyApp] == "" {
		return ""
	}
	return Owner(l.Config[app.KeyProject] + "/" + l.Config[app.KeyApp])
}

// Has reports whether an App owns the listener or any of its rules.
func (l Listener) Has(owner Owner) bool { return l.soleOwner() == owner || len(l.RulesOf(owner)) > 0 }

// RulesOf returns a copy of an App's rules.
func (l Listener) RulesOf(owner Owner) []Rule {
	var ours []Rule
	for _, r := range l.Rules {
		if r.Owner == owner {
			r.Targets = slices.Clone(r.Targets)
			ours = append(ours, r)
		}
	}
	return ours
}

// withOwners sets the owners of the rules from the tags. A port that is in the tags but has no rule is reserved, and gets a rule without targets.
func (l Listener) withOwners() Listener {
	if l.Config == nil {
		l.Config = map[string]string{}
	}

	owners := map[string]Owner{}
	if l.soleOwner() == "" {
		_ = json.Unmarshal([]byte(l.Config[app.KeyOwners]), &owners) // if the tag is damaged, the rules get no owner, so no App changes them
	}
	for n, r := range l.Rules {
		l.Rules[n].Owner = cmp.Or(l.soleOwner(), owners[r.key()])
		delete(owners, r.key())
	}

	for _, key := range slices.Sorted(maps.Keys(owners)) {
		protocol, port, _ := strings.Cut(key, "/")
		l.Rules = append(l.Rules, Rule{Owner: owners[key], Protocol: protocol, Port: port})
	}
	return l
}

// PatchWithRules returns a patch for the listener that replaces an App's rules. The patch contains all rules, but its Config contains only the tags to change.
func (l Listener) PatchWithRules(owner Owner, rules []Rule) Listener {
	next := Listener{ListenerID: l.ListenerID, Description: "endpoint of several Apps", Config: map[string]string{app.KeyFormat: app.FormatTag}}
	next.Rules = slices.DeleteFunc(slices.Clone(l.Rules), func(r Rule) bool { return r.Owner == owner })
	for _, r := range rules {
		r.Owner = owner
		next.Rules = append(next.Rules, r)
	}

	// Clear the ownership tags, and then set those that the new rules need.
	for _, key := range []string{app.KeyApp, app.KeyProject, app.KeyOwners} {
		if l.Config[key] != "" {
			next.Config[key] = ""
		}
	}
	owners := map[string]Owner{}
	for _, r := range next.Rules {
		if r.Owner != "" {
			owners[r.key()] = r.Owner
		}
	}
	if len(owners) == 0 {
		next.Description = "" // the remaining rules belong to a user
		return next
	}

	if first := next.Rules[0].Owner; len(next.RulesOf(first)) == len(next.Rules) { // one App owns all rules
		project, name := first.Split()
		next.Description = "endpoint of App " + name
		if !l.Balanced { // a load balancer needs KeyOwners even then, because only that tag can list its reserved ports
			next.Config[app.KeyApp], next.Config[app.KeyProject] = name, project
			return next
		}
	}

	text, _ := json.Marshal(owners) // strings can always be marshaled
	next.Config[app.KeyOwners] = string(text)
	return next
}

// SameRules reports whether two lists of rules have the same ports and targets, in any order.
func SameRules(a, b []Rule) bool {
	lines := func(rules []Rule) (all []string) {
		for _, r := range rules {
			all = append(all, r.key())
			for _, t := range r.Targets {
				all = append(all, fmt.Sprint(r.key(), t))
			}
		}
		slices.Sort(all)
		return all
	}
	return slices.Equal(lines(a), lines(b))
}
