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

// To take consistent snapshots, a backup or a rehearsal (a trial of an update on a copy of the data) briefly freezes an App's instances. The agent,
// the provider's helper container that does so, records the freeze and its deadline in its own tags. This file waits for such a freeze to end, so
// that a plan doesn't mistake it for a fault.

// unfreezeGrace is how long after the deadline of a freeze the agent may take to unfreeze the instances.
const unfreezeGrace = 30 * time.Second

// readUnfrozen reads an App, and repeats the read while an agent has frozen any of its instances. If the agent doesn't unfreeze them in time, the
// App is returned as frozen, so that the plan repairs it.
func (e *Engine) readUnfrozen(ctx context.Context, name string, prior inventory.App) (inventory.App, error) {
	reader := e.reader()
	defaultDeadline := e.Clock.Now().Add(restore.DefaultPause) // for a freeze whose record has no deadline
	willUnfreeze := func(agent incus.Instance, instance string) bool {
		freeze, recorded := temporary.FreezeOf(agent, instance)
		deadline := cmp.Or(freeze.Deadline, defaultDeadline)
		return recorded && e.Clock.Now().Before(deadline.Add(unfreezeGrace))
	}

	for first := true; ; first = false {
		a, err := reader.Read(ctx, name, prior)
		agents := a.Project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyAgent] != "" && raw.Running() })
		paused := slices.ContainsFunc(a.Instances(), func(i *inventory.Instance) bool {
			frozen := i.Frozen() || i.Status == incus.StatusFreezing
			return frozen && slices.ContainsFunc(agents, func(agent incus.Instance) bool {
				// Incus reads the tags of the listed instances before their states, so the first read may show a freeze without its record.
				return first || willUnfreeze(agent, i.Name)
			})
		})
		if err != nil || !paused {
			return a, err
		}
		if err := e.Clock.Sleep(ctx, retry.BusyDelay); err != nil {
			return a, fmt.Errorf("a backup or a rehearsal has frozen its instances for their snapshots: %w", err)
		}
		reader.Incus = e.Incus.UseTarget("").Cached(nil) // bypass the cache
	}
}
