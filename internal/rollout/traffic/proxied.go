package traffic

import (
	"context"
)

// Proxied reports whether other Apps are configured with the addresses of this App's instances. It assumes so if it can't find out.
func (a *announcer) Proxied(ctx context.Context) bool {
	d, err := a.Upstreams.dependencies(ctx)
	return err != nil || len(d.of(a.App)) > 0
}
