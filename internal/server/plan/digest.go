package plan

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// hasImage reports whether an instance runs the expected digest. The fingerprint decides for an instance that has no digest in its tags.
func (e Expected) hasImage(i *inventory.Instance) bool {
	return e.Digest == "" || i.Tags.Digest == e.Digest || (i.Tags.Digest == "" && i.Tags.Image == e.Fingerprint)
}

// ChangesDigest reports whether the plan replaces an instance that doesn't run the expected digest.
func (p Plan) ChangesDigest(e Expected) bool {
	return slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.Action == Replace && t.Current != nil && !e.hasImage(t.Current) })
}
