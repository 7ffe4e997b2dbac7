package workload

import (
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// CheckImageRemote refuses a name that is neither Docker's nor on a known remote, and follow_tag for an image without a tag that can move.
func (r *Resource) CheckImageRemote(d *Draft) {
	name := d.Want.App.Image
	ref, err := version.ParseImage(name)
	if err != nil {
		return // Draft.Read reports the error
	}
	container := !ref.OnServer() // as far as is known without the remotes
	if r.Connection.Known() {
		resolved, remote, err := plan.ResolveImage(name, r.Connection.Remotes)
		if err != nil {
			d.Refuse(path.Root("image"), "Unknown image remote", "%s", sentence.Of(err))
			return
		}
		container = remote.Protocol == "oci" && resolved.Fingerprint == ""
	}
	switch at := path.Root("follow_tag"); {
	case !d.Want.FollowTag:
	case ref.Digest != "":
		d.Refuse(at, "Invalid follow_tag", "Image %q has a digest, so it never changes. Remove the digest or follow_tag.", name)
	case !container:
		d.Refuse(at, "Invalid follow_tag", "follow_tag requires a container image from a registry, such as \"nginx:1.28\", but the image is %q. "+
			"Change image, or remove follow_tag.", name)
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
