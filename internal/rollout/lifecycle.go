package rollout

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/boot"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// arrangeBoot updates the order in which the server starts and stops an App and the Apps connected to it, so that upstreams (the Apps that others
// depend on) start first.
//
// before is the App as it was before the change. A failure is only a warning, because the running Apps are not affected.
func (s *scope) arrangeBoot(ctx context.Context, before inventory.App) {
	ctx, stop := retry.Detached(ctx, retry.FollowersTimeout)
	defer stop()

	err := retry.WhileTemporary(ctx, s.Clock, func() error { return boot.UpdateOrder(ctx, s.Incus, before.Name, formerUpstreams(before)) })
	if err != nil {
		s.warn("Start order not updated", "%s. When the server boots, Apps may start before their upstreams. "+
			"The next apply that changes the App retries this.", err)
	}
}
