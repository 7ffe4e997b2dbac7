package plan

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// maxPageRange tells neighbours such as 80 and 81 from a range, of which software uses only a part.
const maxPageRange = 3

// PagePorts returns the ports of an instance to which visitors are sent.
func (s DesiredState) PagePorts() (all []int) {
	for _, p := range s.visitedPorts() {
		all = append(all, p.Target)
	}
	return append(all, s.Page.Routed...)
}

func (s DesiredState) visitedPorts() []app.Port {
	all := singlePorts(s.App.Ports)
	if s.Endpoint != nil {
		all = append(all, s.Endpoint.Ports...)
	}
	return slices.DeleteFunc(all, func(p app.Port) bool { return p.Protocol != "tcp" })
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
		at := slices.IndexFunc(s.visitedPorts(), func(now app.Port) bool { return now.Listen == was.Listen })
		if at < 0 || !moved.Works() || slices.Contains(s.PagePorts(), was.Target) {
			continue
		}

		moved.Port = s.visitedPorts()[at].Target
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
