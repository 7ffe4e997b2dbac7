package workload

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Takeover describes an imported instance that the provider did not create; it is zero for any other instance. The first update after
// the import adds the provider's tags.
type Takeover struct {
	Pending     bool     `json:"pending"`               // the instance has no tags yet
	Fingerprint string   `json:"fingerprint,omitempty"` // fingerprint of its image
	Images      []string `json:"images,omitempty"`      // names of its image; none if the image was deleted
	Moved       bool     `json:"moved,omitempty"`       // comes from a moved block and hasn't been read from the server yet
}

const takeoverKey = "takeover"

// storedTakeover is a Takeover in private state.
type storedTakeover struct {
	Format int `json:"format"`
	Takeover
}

func recallTakeover(ctx context.Context, from outcome.Private) (Takeover, diag.Diagnostics) {
	var t storedTakeover
	if kept, diags := outcome.Load(ctx, from, takeoverKey, &t); kept || len(diags) > 0 {
		return t.Takeover, diags
	}
	return loadFormat0Takeover(ctx, from)
}

// Remember stores t in private state.
func (t Takeover) Remember(ctx context.Context, to outcome.PrivateSetter) diag.Diagnostics {
	return outcome.Save(ctx, to, takeoverKey, storedTakeover{app.Format, t})
}

// madeFrom reports whether an image reference may refer to the instance's image. If the image was deleted, it accepts any reference.
func (t Takeover) madeFrom(reference string, c *connection.Connection) bool {
	same := func(name string) bool {
		return name == reference || (c != nil && plan.SameImage(name, reference, c.Remotes))
	}
	if len(t.Images) == 0 || slices.ContainsFunc(t.Images, same) {
		return true
	}
	parsed, err := version.ParseImage(reference)
	return err == nil && parsed.Fingerprint != "" && strings.HasPrefix(t.Fingerprint, parsed.Fingerprint)
}

// whyRootDiskIsKept returns the reason why a replacement of the resource must not delete its instance, or "".
func (p *Planning) whyRootDiskIsKept(ctx context.Context) string {
	if !p.PriorDraft.Want.FixedName || p.Draft.Want.Rollout.Accepted.Discards("/") {
		return ""
	}
	if p.takeover.Pending {
		return "was imported"
	}
	if !p.Connection.Known() {
		return ""
	}

	seen, err := p.Connection.Reader.Observe(ctx, p.PriorDraft.Want.App.Name, inventory.App{})
	if err != nil || seen.First() == nil { // after an error, the destroy can't begin either
		return ""
	}
	return p.Draft.Want.WhyDataMayBeAnywhere(seen.First())
}
