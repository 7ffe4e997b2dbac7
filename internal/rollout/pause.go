package rollout

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/temporary"
)

// readThawed reads an App. If a backup or a rehearsal has frozen it, it waits until the pause is over. An agent makes sure that it ends.
func (e *Engine) readThawed(ctx context.Context, reader inventory.Reader, name string, prior inventory.App) (inventory.App, error) {
	for first := true; ; first = false {
		a, err := reader.Read(ctx, name, prior)
		agents := a.Project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyAgent] != "" && raw.Running() })
		paused := slices.ContainsFunc(a.Instances(), func(i *inventory.Instance) bool {
			frozen := i.Frozen || i.Status == incus.StatusFreezing
			return frozen && slices.ContainsFunc(agents, func(agent incus.Instance) bool {
				return first || temporary.WillThaw(agent, i.Name) // the tags of a list are older than its states
			})
		})
		if err != nil || !paused {
			return a, err
		}
		if err := e.Clock.Sleep(ctx, retry.BusyPause); err != nil {
			return a, fmt.Errorf("a backup or a rehearsal has frozen its instances for their snapshots: %w", err)
		}
		reader.Incus, reader.Known = e.Incus.UseTarget("").Cached(nil), inventory.Project{}
	}
}
