package connection

import (
	"maps"
	"slices"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Claims records the nodes of the per-node Apps in a configuration, because two such Apps of the same type can't share a node.
// Terraform may plan an App more than once, so only its latest claim counts. If two Apps conflict, the App that is planned second gets the
// error.
type Claims struct {
	mu       sync.Mutex
	apps     map[string]claim
	versions map[string]string   // planned version of each App
	uses     map[string][]string // planned upstreams of each App
	configs  map[string]plan.DesiredState
	placed   map[string]*plan.DesiredState
	ports    map[string][]app.Published
	folders  map[string][]app.FolderUse

	endpoints map[string][]string // planned endpoints of each App, such as "tcp://203.0.113.7:80"
}

// claim lists an App's planned nodes. It is empty if the App is being deleted, isn't per-node or hasn't been planned yet.
type claim struct {
	kind  string // App type
	nodes []string
}

// Take claims nodes for a per-node App. If another App of the same type has claimed one of them, Take returns that App and the node.
func (c *Claims) Take(app, kind string, nodes []string) (rival, node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.note(app, claim{kind, slices.Clone(nodes)})
	for name, other := range c.apps {
		if name == app || other.kind != kind {
			continue
		}
		for _, n := range nodes {
			if slices.Contains(other.nodes, n) && (rival == "" || name < rival) {
				rival, node = name, n
				break
			}
		}
	}
	return rival, node
}

// RecordInState records that an App is in this configuration's state. The App's plan later calls Take or Leave.
func (c *Claims) RecordInState(app string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, heard := c.apps[app]; !heard {
		c.note(app, claim{})
	}
}

// Leave records that an App claims no nodes, because it is deleted or not per-node.
func (c *Claims) Leave(app string) { c.Take(app, "", nil) }

func (c *Claims) note(app string, now claim) {
	if c.apps == nil {
		c.apps = map[string]claim{}
	}
	c.apps[app] = now
}

// Includes reports whether the App is known to be part of this Terraform configuration.
func (c *Claims) Includes(app string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, heard := c.apps[app]
	return heard
}

// PlanVersion records the version that an App will have after the apply. Apps that depend on this App are planned later and can check
// that version.
func (c *Claims) PlanVersion(app, version string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.versions == nil {
		c.versions = map[string]string{}
	}
	c.versions[app] = version
}

// PlannedVersions returns the recorded versions by App; never nil.
func (c *Claims) PlannedVersions() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Collect(maps.All(c.versions))
}

// PlanPlacement records the network and the nodes that an App or an instance will have; nil if they are unknown.
func (c *Claims) PlanPlacement(app string, want *plan.DesiredState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.placed == nil {
		c.placed = map[string]*plan.DesiredState{}
	}
	c.placed[app] = want
}

// PlannedPlacements returns what PlanPlacement has recorded.
func (c *Claims) PlannedPlacements() map[string]*plan.DesiredState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.placed)
}

// PlanUpstreams records the Apps that an App will use after the apply. The App that closes a cycle then gets an error.
func (c *Claims) PlanUpstreams(app string, upstreams []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.uses == nil {
		c.uses = map[string][]string{}
	}
	c.uses[app] = upstreams
}

// PlannedUpstreams returns the recorded upstreams by App.
func (c *Claims) PlannedUpstreams() map[string][]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.uses)
}

// TakePorts records the ports that an App will publish. If another App has claimed one of them, TakePorts returns that App and the port.
func (c *Claims) TakePorts(name string, ports []app.Published) (rival string, port app.Published) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ports == nil {
		c.ports = map[string][]app.Published{}
	}
	c.ports[name] = ports
	for _, other := range slices.Sorted(maps.Keys(c.ports)) {
		for _, p := range ports {
			if other != name && slices.ContainsFunc(c.ports[other], p.Overlaps) {
				return other, p
			}
		}
	}
	return "", app.Published{}
}

// UseFolders records the folders of a stack, and returns those of the others.
func (c *Claims) UseFolders(stack string, uses []app.FolderUse) (others []app.FolderUse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.folders == nil {
		c.folders = map[string][]app.FolderUse{}
	}

	delete(c.folders, stack)
	for _, name := range slices.Sorted(maps.Keys(c.folders)) {
		others = append(others, c.folders[name]...)
	}
	c.folders[stack] = uses
	return others
}

// PlanConfig records the configuration that an App will have after the apply.
func (c *Claims) PlanConfig(want plan.DesiredState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.configs == nil {
		c.configs = map[string]plan.DesiredState{}
	}
	c.configs[want.App.Name] = want
}

// PlannedConfig returns the recorded configuration of an App, and whether there is one.
func (c *Claims) PlannedConfig(app string) (plan.DesiredState, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	want, planned := c.configs[app]
	return want, planned
}
