package traffic

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// WithData returns the names of those upstreams of an App (the Apps that it depends on) that store data, either on a writable disk or in a cluster
// that replicates it.
func (u *Upstreams) WithData(ctx context.Context, a renderer.App) ([]string, error) {
	d, err := u.dependencies(ctx)
	if err != nil {
		return nil, err
	}
	upstreamNames := a.Named()
	return slices.DeleteFunc(upstreamNames, func(name string) bool {
		upstream := d.apps[name]
		kind, err := u.Types.Get(upstream.kind)
		hasWritableDisk := upstream.writes
		storesData := hasWritableDisk || (err == nil && kind.Type().Class.Peers()) // Peers: its replicas replicate data among themselves
		return !storesData
	}), nil
}
