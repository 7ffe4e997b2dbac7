package plan

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// hasImage reports whether an instance runs the image digest that Terraform's plan promised. Any image matches if no digest was promised. If the
// instance has no recorded digest, the Incus image fingerprints are compared instead.
func (e Expected) hasImage(i *inventory.Instance) bool {
	digest, fingerprint := i.Tags.Digest, i.Tags.Image
	return e.Digest == "" || digest == e.Digest || (digest == "" && fingerprint == e.Fingerprint)
}

// ChangesDigest reports whether the plan replaces an instance that doesn't run the expected digest.
func (p Plan) ChangesDigest(e Expected) bool {
	return slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.Action == Replace && t.Current != nil && !e.hasImage(t.Current) })
}
