package plan

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file derives the inputs of the page check from an App's configuration. The page check sends HTTP requests to the ports of the old and the new
// instance, and compares the responses, which are called pages; see package page.

// maxPageRange is the size of the largest published port range that is checked. It separates a few adjacent ports, such as 80 and 81, from a real
// range, of which the software uses only a part.
const maxPageRange = 3

// ConfiguredPorts returns the ports inside the instance that the configuration mentions: those that it publishes, exposes or routes visitors to.
func (s DesiredState) ConfiguredPorts() (all sockets.Ports) {
	for _, p := range s.publishedPorts("tcp") {
		all.TCP = append(all.TCP, p.Target)
	}
	for _, p := range s.publishedPorts("udp") {
		all.UDP = append(all.UDP, p.Target)
	}

	exposed := s.Page.Named // exposed or routed to, but not necessarily published
	all.TCP = append(all.TCP, exposed.TCP...)
	all.UDP = append(all.UDP, exposed.UDP...)
	return all
}

func (s DesiredState) publishedPorts(protocol string) []app.Port {
	all := expandPortRanges(s.App.Ports)
	if s.Endpoint != nil {
		all = append(all, s.Endpoint.Ports...)
	}
	return slices.DeleteFunc(all, func(p app.Port) bool { return p.Protocol != protocol })
}

// expandPortRanges returns the individual ports of the published ranges. It skips ranges that are larger than maxPageRange.
func expandPortRanges(published []app.Published) (all []app.Port) {
	for _, p := range published {
		for n := 0; n < p.Count && p.Count <= maxPageRange; n++ {
			all = append(all, app.Port{Protocol: p.Protocol, Listen: p.Listen + n, Target: p.Target + n})
		}
	}
	return all
}

// FollowPorts moves the pages of an old instance to the ports on which its replacement should serve them. For example, if the mapping 8080:80 becomes
// 8080:3000, the page of port 80 is expected on port 3000.
func (s DesiredState) FollowPorts(pages page.Pages, old *inventory.Instance) page.Pages {
	pages = slices.Clone(pages)
	for _, oldPort := range expandPortRanges(app.PortsOf(old.Config)) {
		moved := pages.OnPort(oldPort.Target)
		at := slices.IndexFunc(s.publishedPorts("tcp"), func(now app.Port) bool { return now.Listen == oldPort.Listen })
		// The page stays if its host port is no longer published, if it didn't work before, or if the configuration still mentions its port.
		if at < 0 || !moved.Works() || slices.Contains(s.ConfiguredPorts().TCP, oldPort.Target) {
			continue
		}

		moved.Port = s.publishedPorts("tcp")[at].Target
		moved.NeedsTCP = true
		moved.NeedsUDP = pages.OnPort(moved.Port).NeedsUDP
		pages = slices.DeleteFunc(pages, func(p page.Page) bool { return p.Port == oldPort.Target || p.Port == moved.Port })
		pages = append(pages, moved)
	}
	return pages
}

// Backends returns the names of the Apps, outside the App's own stack, whose failure could show up in the App's HTTP responses.
func (r Request) Backends() []string {
	if r.App.IsService() {
		return r.Neighbours.Backends
	}
	upstreams := r.App.Named()
	isRestoredWithApp := func(name string) bool { return r.App.Restore[name] } // the App's restore points include this upstream's data
	return slices.DeleteFunc(upstreams, isRestoredWithApp)
}

// Proxy returns how likely the App is to be a reverse proxy, whose error responses may be caused by its Backends. An App outside a stack is assumed
// to be a proxy if it has backends and no volumes.
func (r Request) Proxy() page.Proxy {
	if !r.App.IsService() && len(r.App.Volumes) == 0 && len(r.Backends()) > 0 {
		return page.Gateway
	}
	return max(r.Page.Proxy, r.Neighbours.Proxy) // a higher value is more certain
}

// UsesOutsideData reports whether the configuration refers to a database or other data that the App's restore points don't include.
func (r Request) UsesOutsideData() bool {
	if r.App.IsService() {
		return len(r.Neighbours.Stores) > 0 || r.Neighbours.NamesDatabase
	}
	// A database address in the environment counts only if the App restores no upstream, which could be that database.
	return len(r.Backends()) > 0 || (len(r.App.Owned()) == 0 && len(app.DatabaseHosts(r.App.Environment)) > 0)
}
