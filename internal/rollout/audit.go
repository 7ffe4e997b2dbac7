package rollout

import (
	"cmp"
	"context"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// auditLimit lets a small server start a large program.
const auditLimit = 15 * time.Second

// Audit warns if the replicas of an App have a known weakness; see renderer.Auditor. It asks one instance for each image.
func (e *Engine) Audit(ctx context.Context, a inventory.App) (warnings app.Warnings) {
	if len(a.Replicas) < 2 {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, auditLimit)
	defer stop()

	asked := map[string]bool{}
	for _, i := range a.Instances() {
		kind, _ := e.Types.Get(cmp.Or(i.Tags.Type, a.Type))
		auditor, ok := kind.(renderer.Auditor)
		if ok && i.Running() && !asked[i.Tags.Image] {
			asked[i.Tags.Image] = true
			warnings.Add(auditor.Audit(ctx, e.Instances(), i.Name)...)
		}
	}
	return warnings
}
