package traffic

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Proxied reports whether other Apps, such as reverse proxies, are configured with the addresses of this App's instances. It returns true if it
// can't find out.
func (a *announcer) Proxied(ctx context.Context) bool {
	d, err := a.Upstreams.dependencies(ctx)
	return err != nil || len(d.of(a.App)) > 0 // d.of returns the Apps that depend on an App
}

// reloadsLeaveOnlyIdleConnections reports whether the App has dependents, and each of them is a proxy that, after a reload, holds only two kinds of
// connection to an old instance: requests in progress and idle connections.
//
// That is true of a proxy that runs the user's own configuration. If the provider generates the configuration of its web sites, the proxy keeps
// WebSockets open as well. Other App types close their idle connections, so they don't count either.
func (a *announcer) reloadsLeaveOnlyIdleConnections(ctx context.Context) bool {
	d, err := a.Upstreams.dependencies(ctx)
	if err != nil {
		return false
	}

	dependents := d.of(a.App)
	for _, instances := range dependents { // the instances of one dependent App, of which the first represents all
		dependent, kind, err := a.Upstreams.dependentOf(instances[0].config, instances[0].tags)
		proxy, isProxy := kind.(renderer.Proxy)
		if err != nil || !isProxy || len(proxy.Sites(dependent.app, a.App)) > 0 {
			return false
		}
	}
	return len(dependents) > 0
}
