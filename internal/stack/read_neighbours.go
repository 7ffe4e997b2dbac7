package stack

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file finds the services of other stacks, and the Apps, that may exchange data with a service. A restore point only covers its own stack, so a
// rollback cannot undo writes to a neighbour's data.

// neighbour is a service of another stack, or a standalone App. A standalone App has no stack, service or networks.
type neighbour struct {
	stack, service string
	app            string
	ports          []app.Published
	networks       map[string][]string // the neighbour's DNS names, keyed by network
	isDatabase     bool                // including caches and queues
	hasTables      bool                // it is a database server that an application migrates
}

// withNeighbours returns a copy of the change in which plan.Request.Neighbours is set for each service.
func (c Change) withNeighbours(now Services) Change {
	if len(now) == 0 {
		return c
	}

	others := neighboursIn(now.Sorted()[0].Observed.Project, c.Input.Name)
	c.Services = mapSlice(c.Services, func(s ServiceChange) ServiceChange {
		if !s.Removed() {
			s.Want.Neighbours = c.neighboursOf(s, others)
		}
		return s
	})
	return c
}

// neighboursIn returns a neighbour for each App instance in the project that does not belong to the given stack.
func neighboursIn(project inventory.Project, stack string) (all []neighbour) {
	for _, raw := range project.Instances {
		n := neighbour{stack: app.StackOf(raw.Config), app: raw.Config[app.KeyApp], ports: app.PortsOf(raw.Config)}
		if n.app == "" || n.stack == stack {
			continue
		}

		if r, _ := parseRecord(raw.Config[app.KeyArguments]); r != nil && n.stack != "" { // unreadable records are reported by their own stack
			n.service = r.Summary.Name
			n.networks = r.Access.Networks
			n.isDatabase = r.Summary.ImageInfo.Software != "" || compose.IsDatabaseImage(r.Summary.Image)
			n.hasTables = r.Summary.ImageInfo.Software != ""
		}
		all = append(all, n)
	}
	return all
}

// neighboursOf determines how s is connected to the others.
func (c Change) neighboursOf(s ServiceChange, others []neighbour) (found plan.Neighbours) {
	acceptsWrites := s.compose.Database || c.canWriteData(s, map[string]bool{})
	hosts := s.compose.Hosts() // the host names that the service's configuration mentions
	isMentioned := func(name string) bool { return hosts[strings.ToLower(name)] && !c.isOwnHostName(name) }
	backends := s.compose.Backends() // where the service may forward requests to, if it is a reverse proxy
	// The service "names a database" if an environment variable has the address of a database outside the stack.
	found.NamesDatabase = slices.ContainsFunc(app.DatabaseHosts(s.compose.App.Environment), func(host string) bool { return !c.isOwnHostName(host) })

	for _, other := range others {
		names := other.namesOn(s.compose.Segment.Networks)
		// proxy tells how certain it is that the service forwards requests to the neighbour. Names of this stack's own services don't count.
		if proxy := backends.RoleFor(slices.DeleteFunc(slices.Clone(names), c.isOwnHostName), other.ports); proxy != page.NoProxy && !other.isDatabase {
			found.Backends = append(found.Backends, other.app)
			found.Proxy = max(found.Proxy, proxy)
		}
		if len(names) == 0 { // no common network
			continue
		}

		// A proxy's network has many stacks that never connect to each other, so only the clients of a database are named.
		if acceptsWrites && s.compose.Database {
			found.Clients = append(found.Clients, fmt.Sprintf("stack %q", other.stack))
		} else if acceptsWrites {
			found.Clients = append(found.Clients, "clients on its shared networks")
		}

		found.NamesDatabase = found.NamesDatabase || other.isDatabase // its address may be in a secret or a volume
		if slices.ContainsFunc(names, isMentioned) {
			found.Stores = append(found.Stores, fmt.Sprintf("the data of %s in stack %q", other.service, other.stack))
			if other.hasTables {
				found.Databases = append(found.Databases, other.stack+"/"+other.service)
			}
		}
	}

	for _, other := range c.Services {
		if !acceptsWrites || other.Removed() || other.Name == s.Name || !compose.IsTunnelImage(other.Want.App.Image) {
			continue
		}
		found.Tunnels = append(found.Tunnels, "the tunnel "+other.Name)
		if other.namespaceOwner() == s.namespaceOwner() {
			found.InNamespace = append(found.InNamespace, "the tunnel "+other.Name)
		}
	}
	found.Databases = sortedUnique(found.Databases)
	return found
}

// namespaceOwner returns the name of the instance whose network namespace the service uses.
func (s ServiceChange) namespaceOwner() string {
	return cmp.Or(s.Want.App.Container.Options.Network.JoinedInstance, s.Want.App.Name)
}

// isOwnHostName reports whether name refers to a service of this stack.
func (c Change) isOwnHostName(name string) bool {
	return slices.ContainsFunc(c.Project.Services, func(s compose.Service) bool { return slices.Contains(s.Aliases, name) })
}

// namesOn returns the DNS names under which a service on the given networks can reach the neighbour.
func (n neighbour) namesOn(networks map[string][]string) (names []string) {
	for network := range networks {
		if aliases, isOn := n.networks[network]; isOn {
			names = append(names, aliases...)
			names = append(names, compose.AppName(n.stack, n.service))
		}
	}
	return names
}
