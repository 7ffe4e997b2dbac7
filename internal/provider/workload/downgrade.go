package workload

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
)

// When a plan rejects a downgrade, data from the older version may still exist on the server. This file finds that data, and tells the user how to return
// to it.

// downgradeAdvice returns a paragraph to append to the error about a rejected downgrade. It returns "" if the plan is not such a downgrade, or if there is
// no suitable data.
func (p *Planning) downgradeAdvice(ctx context.Context) string {
	// From is the running version, To is the requested version, and Versions holds the App type's rules for changes of version.
	isRefused := p.Plan.Change == version.Downgrade && !version.CheckStep(p.Plan.Versions, p.Plan.From, p.Plan.To).Allowed
	if !isRefused || !p.Connection.Known() {
		return ""
	}
	return cmp.Or(p.keptVolumesAdvice(ctx), p.restorePointAdvice(ctx))
}

// keptVolumesAdvice points to the volumes that an earlier upgrade has replaced and kept, if the requested version can use them without an upgrade.
func (p *Planning) keptVolumesAdvice(ctx context.Context) string {
	volumes, _ := retained.On(p.Connection.Reader).ReplacedVolumes(ctx, p.seen) // the advice is optional, so an error is ignored
	var kept []string
	for _, v := range volumes {
		dataVersion := v.Config[app.KeyVersion]
		if step := version.CheckStep(p.Plan.Versions, dataVersion, p.Plan.To); step.Allowed && !step.Upgrade {
			kept = append(kept, fmt.Sprintf("Volume %s in %s still has the data of %s, from before the upgrade at %s.",
				v.Name, v.Location, cmp.Or(dataVersion, "an earlier version"), v.Config[app.KeyReplacedAt]))
		}
	}
	if len(kept) == 0 {
		return ""
	}

	return fmt.Sprintf("\n\n%s To return to that data instead, and lose what was written since, follow %s",
		strings.Join(kept, " "), app.ManualURL+"guides/postgres.md#return-to-the-old-version")
}

// restorePointAdvice points to a restore point that was taken with the requested image.
func (p *Planning) restorePointAdvice(ctx context.Context) string {
	points, _ := p.Connection.Reader.RestorePoints(ctx, p.Plan.App) // the advice is optional, so an error is ignored
	for _, point := range points {
		if saved, _ := point.App(p.Plan.App); p.Draft.Want.HasImage(saved.Image) {
			return fmt.Sprintf("\n\nOr return to the data from %s: set restore_point = %q.", point.When(), point.Name)
		}
	}
	return ""
}
