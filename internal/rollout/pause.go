package rollout

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// thawGrace is how long after the deadline of a freeze its agent may take to end it.
const thawGrace = 30 * time.Second

// readThawed reads an App. If a backup or a rehearsal has frozen it, it waits until the pause is over. If the agent doesn't end the pause
// in time, the App is returned as frozen, so that the plan repairs it.
func (e *Engine) readThawed(ctx context.Context, name string, prior inventory.App) (inventory.App, error) {
	reader := e.reader()
	usualDeadline := e.Clock.Now().Add(restore.DefaultPause)
	willEnd := func(agent incus.Instance, instance string) bool {
		f, recorded := temporary.FreezeOf(agent, instance)
		deadline := cmp.Or(f.Deadline, usualDeadline)
		return recorded && e.Clock.Now().Before(deadline.Add(thawGrace))
	}
	for first := true; ; first = false {
		a, err := reader.Read(ctx, name, prior)
		agents := a.Project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyAgent] != "" && raw.Running() })
		paused := slices.ContainsFunc(a.Instances(), func(i *inventory.Instance) bool {
			frozen := i.Frozen() || i.Status == incus.StatusFreezing
			return frozen && slices.ContainsFunc(agents, func(agent incus.Instance) bool {
				return first || willEnd(agent, i.Name) // the tags of a list are older than its states
			})
		})
		if err != nil || !paused {
			return a, err
		}
		if err := e.Clock.Sleep(ctx, retry.BusyDelay); err != nil {
			return a, fmt.Errorf("a backup or a rehearsal has frozen its instances for their snapshots: %w", err)
		}
		reader.Incus = e.Incus.UseTarget("").Cached(nil)
	}
}
