package workload

import (
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/version"
)

// CheckImageRemote refuses a name that is neither Docker's nor on a known remote.
func (r *Resource) CheckImageRemote(d *Draft) {
	name := d.Want.App.Image
	if _, err := version.ParseImage(name); err != nil || !r.Connection.Known() {
		return // Draft.Read reports the error
	}
	if _, _, err := plan.ResolveImage(name, r.Connection.Remotes); err != nil {
		d.Refuse(path.Root("image"), "Unknown image remote", "%s", sentence.Of(err))
	}
}

// Spell adds the other names of its image to a draft.
func (r *Resource) Spell(d *Draft) *Draft {
	if r.Connection != nil {
		d.remotes = r.Connection.Remotes
		d.Want.Spellings = plan.Spellings(d.Want.App.Image, d.remotes)
	}
	return d
}

// respelled returns the previous configuration with d's name for the image, if both name the same image.
func (d *Draft) respelled(before plan.DesiredState) *plan.DesiredState {
	if w := &d.Want; before.App.Image != w.App.Image && plan.SameImage(before.App.Image, w.App.Image, d.remotes) {
		w.Spellings = slices.Concat(w.Spellings, before.Spellings, []string{before.App.Image}) // with a digest, the tags may differ
		before.App.Image, before.Spellings = w.App.Image, w.Spellings
	}
	return &before
}
