package workload

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
)

// wayBack returns a paragraph for a refused downgrade, about the data that the older version has left; empty if there is none.
func (p *Planning) wayBack(ctx context.Context) string {
	isRefused := p.Plan.Change == version.Downgrade && !version.CheckStep(p.Plan.Versions, p.Plan.From, p.Plan.To).Allowed
	if !isRefused || !p.Connection.Known() {
		return ""
	}
	return cmp.Or(p.keptVolumes(ctx), p.fittingPoint(ctx))
}

func (p *Planning) keptVolumes(ctx context.Context) string {
	volumes, _ := p.Connection.Reader.ReplacedVolumes(ctx, p.seen) // the refusal holds without them
	var kept []string
	for _, v := range volumes {
		had := v.Config[app.KeyVersion]
		if step := version.CheckStep(p.Plan.Versions, had, p.Plan.To); step.Allowed && !step.Upgrade {
			kept = append(kept, fmt.Sprintf("Volume %s in %s still has the data of %s, from before the upgrade at %s.",
				v.Name, v.Location, cmp.Or(had, "an earlier version"), v.Config[app.KeyReplacedAt]))
		}
	}
	if len(kept) == 0 {
		return ""
	}

	return fmt.Sprintf("\n\n%s To return to that data instead, and lose what was written since, follow %s",
		strings.Join(kept, " "), app.Manual+"guides/postgres.md#return-to-the-old-version")
}

func (p *Planning) fittingPoint(ctx context.Context) string {
	points, _ := p.Connection.Reader.RestorePoints(ctx, p.Plan.App) // the refusal holds without them
	for _, point := range points {
		if then, _ := point.App(p.Plan.App); p.Draft.Want.HasImage(then.Image) {
			return fmt.Sprintf("\n\nOr return to the data from %s: set restore_point = %q.", point.When(), point.Name)
		}
	}
	return ""
}
