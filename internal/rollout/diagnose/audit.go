package diagnose

import (
	"cmp"
	"context"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// auditTimeout is long enough for a small server to start a large program.
const auditTimeout = 15 * time.Second

// Audit warns about known weaknesses of a deployed App with several replicas, such as a software release that can lose data; see renderer.Auditor.
// It inspects one running instance for each image.
func (d Diagnoser) Audit(ctx context.Context, a inventory.App) (warnings app.Warnings) {
	if len(a.Replicas) < 2 {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, auditTimeout)
	defer stop()

	auditedImages := map[string]bool{}
	for _, i := range a.Instances() {
		kind, _ := d.engine.Types.Get(cmp.Or(i.Tags.Type, a.Type)) // an unknown App type is no Auditor, and is skipped
		auditor, ok := kind.(renderer.Auditor)
		if ok && i.Running() && !auditedImages[i.Tags.Image] {
			auditedImages[i.Tags.Image] = true
			warnings.Add(auditor.Audit(ctx, d.engine.Instances(), i.Name)...)
		}
	}
	return warnings
}
