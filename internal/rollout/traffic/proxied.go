package traffic

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Proxied reports whether other Apps are configured with the addresses of this App's instances. It assumes so if it can't find out.
func (a *announcer) Proxied(ctx context.Context) bool {
	d, err := a.Upstreams.dependencies(ctx)
	return err != nil || len(d.of(a.App)) > 0
}

// leavesOnlyIdle reports whether the App has dependents, and the reload of each leaves only requests and idle connections. That is so for a
// renderer.Proxy with the user's own configuration. Its sites keep WebSockets open instead, and other types close their idle connections.
func (a *announcer) leavesOnlyIdle(ctx context.Context) bool {
	d, err := a.Upstreams.dependencies(ctx)
	if err != nil {
		return false
	}

	users := d.of(a.App)
	for _, instances := range users {
		dependent, kind, err := a.Upstreams.dependentOf(instances[0].config, instances[0].tags)
		proxy, isProxy := kind.(renderer.Proxy)
		if err != nil || !isProxy || len(proxy.Sites(dependent.app, a.App)) > 0 {
			return false
		}
	}
	return len(users) > 0
}
