package rollout

import (
	"context"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/boot"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// arrangeBoot writes the order in which the server starts and stops an App and the Apps that it is connected with. before is the App as it
// was before the change. A failure is only a warning, because the Apps run.
func (e *Engine) arrangeBoot(ctx context.Context, before inventory.App, warn func(title, format string, args ...any)) {
	ctx, stop := retry.Detached(ctx, retry.FollowersTimeout)
	defer stop()
	var former []string
	for _, i := range before.Instances() {
		former = slices.AppendSeq(former, maps.Values(app.Uses(i.Config)))
	}
	if i := before.First(); i == nil || app.OwnerOf(i.Config) == "" { // the upstreams of a service only give the order of start
		e.revokeAccess(ctx, before, former, warn)
	}
	err := retry.WhileTemporary(ctx, e.Clock, func() error { return boot.Arrange(ctx, e.Incus, before.Name, former) })
	if err != nil {
		warn("Start order not updated", "%s. When the server boots, Apps may start before their upstreams. "+
			"The next apply that changes the App retries this.", err)
	}
}
