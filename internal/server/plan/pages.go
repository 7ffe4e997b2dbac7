package plan

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// maxPageRange tells neighbours such as 80 and 81 from a range, of which software uses only a part.
const maxPageRange = 3

// NamedPorts returns the ports of an instance that the configuration publishes or exposes, or to which it sends visitors.
func (s DesiredState) NamedPorts() (all sockets.Ports) {
	for _, p := range s.publishedPorts("tcp") {
		all.TCP = append(all.TCP, p.Target)
	}
	for _, p := range s.publishedPorts("udp") {
		all.UDP = append(all.UDP, p.Target)
	}

	all.TCP = append(all.TCP, s.Page.Named.TCP...)
	all.UDP = append(all.UDP, s.Page.Named.UDP...)
	return all
}

func (s DesiredState) publishedPorts(protocol string) []app.Port {
	all := singlePorts(s.App.Ports)
	if s.Endpoint != nil {
		all = append(all, s.Endpoint.Ports...)
	}
	return slices.DeleteFunc(all, func(p app.Port) bool { return p.Protocol != protocol })
}

func singlePorts(published []app.Published) (all []app.Port) {
	for _, p := range published {
		for n := 0; n < p.Count && p.Count <= maxPageRange; n++ {
			all = append(all, app.Port{Protocol: p.Protocol, Listen: p.Listen + n, Target: p.Target + n})
		}
	}
	return all
}

// FollowPorts returns the pages of an old instance on the ports of its successor. They differ if 8080:80 becomes 8080:3000.
func (s DesiredState) FollowPorts(pages page.Pages, old *inventory.Instance) page.Pages {
	pages = slices.Clone(pages)
	for _, was := range singlePorts(app.PortsOf(old.Config)) {
		moved := pages.On(was.Target)
		at := slices.IndexFunc(s.publishedPorts("tcp"), func(now app.Port) bool { return now.Listen == was.Listen })
		if at < 0 || !moved.Works() || slices.Contains(s.NamedPorts().TCP, was.Target) {
			continue
		}

		moved.Port = s.publishedPorts("tcp")[at].Target
		moved.NeedsTCP = true
		moved.NeedsUDP = pages.On(moved.Port).NeedsUDP
		pages = slices.DeleteFunc(pages, func(p page.Page) bool { return p.Port == was.Target || p.Port == moved.Port })
		pages = append(pages, moved)
	}
	return pages
}

// Backends returns the names of the Apps outside its stack whose failure may show on the page of an App.
func (r Request) Backends() []string {
	if r.App.IsService() {
		return r.Neighbours.Backends
	}
	return slices.DeleteFunc(r.App.Named(), func(name string) bool { return r.App.Restore[name] })
}

// Proxy says which answers of the App may be those of its Backends. An App with data is more than a proxy.
func (r Request) Proxy() page.Proxy {
	if !r.App.IsService() && len(r.App.Volumes) == 0 && len(r.Backends()) > 0 {
		return page.Gateway
	}
	return max(r.Page.Proxy, r.Neighbours.Proxy)
}

// UsesOutsideData reports whether the configuration names a database that is not in the App's restore points.
func (r Request) UsesOutsideData() bool {
	if r.App.IsService() {
		return len(r.Neighbours.Stores) > 0 || r.Neighbours.NamesDatabase
	}
	return len(r.Backends()) > 0 || (len(r.App.Owned()) == 0 && len(app.DatabaseHosts(r.App.Environment)) > 0)
}
