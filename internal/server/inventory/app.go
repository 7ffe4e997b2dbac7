package inventory

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
)

// App describes one App as it is on the server. Package outcome keeps a part of it in Terraform's private state.
type App struct {
	Name string
	// Type is the App type that the instances must have. If it is empty, any type matches.
	Type     string
	Replicas map[string]*Replica
	// Nodes maps each cluster node to its status. It is empty on a standalone server.
	Nodes map[string]app.NodeStatus
	// Groups are the cluster groups of each node; nil if unknown.
	Groups map[string][]string
	// Forwards are the App's endpoints.
	Forwards []Forward
	// Pools are the storage pools of the App's volumes. They are set only if no instances are left.
	Pools []string
	// Hidden contains the names of instances that may belong to the App. Their nodes are offline, so the server doesn't show their tags.
	Hidden []string

	// Presumed reports whether the data comes from Terraform's state instead of the server.
	Presumed bool
	// Taken contains names that fit this App's naming scheme, but are in use by unrelated instances.
	Taken map[string]bool
	// Others lists the instances that have this App's name in their tags, but a different App type.
	Others []string
	// PortsNearby reports whether any App of the project publishes ports.
	PortsNearby bool
	// Network is the managed network of the App's instances; empty if unknown.
	Network string
	// Project has all instances as they were when the App was read. It is empty if the App comes from Terraform's state.
	Project Project
	// Pending are the instances, also of other Apps, on which a committed rollout of this App has not recorded the commit yet.
	Pending []*incus.Instance
	// Journal is the instance, of any App, that has the journal of an unfinished joint rollout of this App; nil for none.
	Journal *incus.Instance

	strays     []*Instance // created for this App, but tagged with the name of another
	hiddenOn   []string    // nodes of the hidden instances
	unreadable []string    // instances of any App on offline nodes
}

// HiddenError returns the error for an App whose instances are all on offline nodes.
func (a App) HiddenError() error {
	return fmt.Errorf("%w: %s may belong to this App. The provider can't check that while the node is offline", ErrOffline, Joined(a.Hidden))
}

// Empty reports whether the App has neither instances nor endpoints.
func (a App) Empty() bool { return len(a.Replicas) == 0 && len(a.Forwards) == 0 }

// Keys returns the keys of the replicas in order.
func (a App) Keys() []string {
	keys := make([]string, 0, len(a.Replicas))
	for key := range a.Replicas {
		keys = append(keys, key)
	}
	slices.SortFunc(keys, app.CompareKeys)
	return keys
}

// Instances returns all instances, sorted by replica and then by generation.
func (a App) Instances() []*Instance {
	var all []*Instance
	for _, key := range a.Keys() {
		all = append(all, a.Replicas[key].Instances()...)
	}
	return all
}

// Names returns the names of all instances.
func (a App) Names() []string {
	var all []string
	for _, i := range a.Instances() {
		all = append(all, i.Name)
	}
	return all
}

// Unreachable returns the names of the instances whose node can't be reached.
func (a App) Unreachable() []string {
	all := slices.Clone(a.Hidden)
	for _, i := range a.Instances() {
		if i.Unreachable() {
			all = append(all, i.Name)
		}
	}
	return all
}

// Find looks up an instance by name and returns its replica key and the instance.
func (a App) Find(name string) (string, *Instance) {
	for key, r := range a.Replicas {
		for _, i := range r.Instances() {
			if i.Name == name {
				return key, i
			}
		}
	}
	return "", nil
}

// first returns the first reachable active instance, or nil.
func (a App) first() *Instance {
	for _, key := range a.Keys() {
		if i := a.Replicas[key].Active; i != nil && !i.Unreachable() {
			return i
		}
	}
	return nil
}

// Arguments returns the resource arguments that were saved on the instances for import, or "" if there are none.
func (a App) Arguments() string {
	if i := a.first(); i != nil {
		return i.Config[app.KeyArguments]
	}
	return ""
}

// Upstreams returns the Apps that this App depends on, keyed by upstream name.
func (a App) Upstreams() map[string]string {
	if i := a.first(); i != nil {
		return app.Uses(i.Config)
	}
	return nil
}

// Halted reports whether `running = false` has stopped the App.
func (a App) Halted() bool {
	return slices.ContainsFunc(a.Instances(), func(i *Instance) bool { return i.Halted && !i.Running() })
}

// Unfinished reports whether the App's creation is incomplete. That is the case if any of these is true:
//   - It has no instances.
//   - An instance still has app.KeyCreating set.
//   - No replica has been replaced yet, and at least one has no active instance.
func (a App) Unfinished() bool {
	for _, r := range a.Replicas {
		if i := cmp.Or(r.Active, r.Candidate); i != nil && i.Config[app.KeyCreating] == "true" {
			return true
		}
	}
	half := false
	for _, r := range a.Replicas {
		for _, i := range []*Instance{r.Active, r.Candidate} {
			if i != nil && i.Tags.Generation > 0 {
				return false
			}
		}
		half = half || r.Active == nil
	}
	return half || len(a.Replicas) == 0
}

// Keep removes the instances whose App type isn't kind, unless kind is empty. Such instances belong to another resource, which may
// have reused the name after this App's instances were deleted by hand.
func (a *App) Keep(kind string) {
	if a.Type = kind; kind == "" {
		return
	}
	for key, r := range a.Replicas {
		var ours []*Instance
		for _, i := range r.Instances() {
			if i.Tags.Type == kind {
				ours = append(ours, i)
				continue
			}
			a.Taken[i.Name] = true
			a.Others = append(a.Others, i.Name)
		}
		if a.Replicas[key] = Arrange(ours); len(ours) == 0 {
			delete(a.Replicas, key)
		}
	}
	slices.Sort(a.Others)
}

// recall moves unreachable instances from a.Hidden to their replicas, using the last known data from prior. If prior doesn't have an
// instance, it stays in a.Hidden only if its name could belong to this App.
func (a *App) recall(prior App, nodes fleet.Fleet) {
	var unknown []string
	for _, name := range a.Hidden {
		if a.hasReplaced(name) {
			continue
		}
		key, known := prior.Find(name)
		if known == nil || a.hasRenamed(key, known) {
			if app.MayBeInstance(a.Name, name, nodes.All()) {
				unknown = append(unknown, name)
			}
			continue
		}
		i := *known
		i.State = Unreachable
		i.Drift = nil
		r := a.Replicas[key]
		if r == nil {
			r = &Replica{}
			a.Replicas[key] = r
		}
		*r = *Arrange(append(r.Instances(), &i))
	}
	a.Hidden = unknown
}

// hasReplaced reports whether a hidden instance is on a drained node, and has a successor elsewhere.
func (a *App) hasReplaced(name string) bool {
	at := slices.IndexFunc(a.Project.Instances, func(raw incus.Instance) bool { return raw.Name == name })
	return at >= 0 && slices.ContainsFunc(a.Instances(), func(i *Instance) bool {
		stable := strings.TrimSuffix(i.Name, strconv.Itoa(i.Tags.Generation))
		generation, err := strconv.Atoi(strings.TrimPrefix(name, stable))
		isOlder := err == nil && stable != i.Name && generation < i.Tags.Generation
		return isOlder && i.Tags.Phase == app.Active && slices.Contains(i.Avoids, a.Project.Instances[at].Location) && len(i.Mounts) == 0
	})
}

// hasRenamed reports whether an instance is still there under another name. Its former name then belongs to its successor.
func (a *App) hasRenamed(key string, i *Instance) bool {
	same := func(other *Instance) bool {
		return other.Tags.Generation == i.Tags.Generation && other.Node == i.Node && !other.Unreachable()
	}
	return a.Replicas[key] != nil && slices.ContainsFunc(a.Replicas[key].Instances(), same)
}

// Locate adds the cluster's nodes, and sets Replica.Offline if a replica's node is offline.
func (a *App) Locate(f fleet.Fleet) {
	if f.Mode != fleet.Cluster {
		return
	}
	a.Nodes, a.Groups = map[string]app.NodeStatus{}, map[string][]string{}
	for _, n := range f.Nodes {
		a.Nodes[n.Name], a.Groups[n.Name] = n.Status, n.Groups
	}
	for _, r := range a.Replicas {
		for _, i := range r.Instances() {
			switch status := a.Nodes[i.Node]; {
			case i.Unreachable():
				r.Offline = fmt.Sprintf("node %s can't be reached (%s)", i.Node, cmp.Or(status, "not in the cluster"))
			case status != "" && status != app.NodeOnline && (r.Active == nil || i == r.Active):
				r.Offline = fmt.Sprintf("node %s is %s", i.Node, status)
			}
		}
	}
}
