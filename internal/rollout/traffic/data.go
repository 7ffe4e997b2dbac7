package traffic

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// WithData returns the names of those upstreams of a that store data, either on a writable disk or in a cluster that replicates it.
func (u *Upstreams) WithData(ctx context.Context, a renderer.App) ([]string, error) {
	d, err := u.dependencies(ctx)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(a.Named(), func(name string) bool {
		upstream := d.apps[name]
		kind, err := u.Types.Get(upstream.kind)
		storesData := upstream.writes || (err == nil && kind.Type().Class.Peers())
		return !storesData
	}), nil
}
