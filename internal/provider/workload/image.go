package workload

import (
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// CheckImageRemote records a validation error in d if the image is neither a Docker-style reference nor on a known image remote. It also rejects
// follow_tag for an image that has no tag which could move.
func (r *Resource) CheckImageRemote(d *Draft) {
	name := d.Want.App.Image
	ref, err := version.ParseImage(name)
	if err != nil {
		return // Draft.Read reports the error
	}
	isRegistryImage := !ref.OnServer() // a guess, in case the provider's remotes are not known yet
	if r.Connection.Known() {
		resolved, remote, err := plan.ResolveImage(name, r.Connection.Remotes)
		if err != nil {
			d.Refuse(path.Root("image"), "Unknown image remote", "%s", sentence.Of(err))
			return
		}
		isRegistryImage = remote.Protocol == "oci" && resolved.Fingerprint == ""
	}

	switch at := path.Root("follow_tag"); {
	case !d.Want.FollowTag:
	case ref.Digest != "":
		d.Refuse(at, "Invalid follow_tag", "Image %q has a digest, so it never changes. Remove the digest or follow_tag.", name)
	case !isRegistryImage:
		d.Refuse(at, "Invalid follow_tag", "follow_tag requires a container image from a registry, such as \"nginx:1.28\", but the image is %q. "+
			"Change image, or remove follow_tag.", name)
	}
}

// AddSpellings records in d the other ways to write the name of its image, such as "docker.io/library/nginx" for "nginx", so that a different spelling doesn't
// count as a new image. It returns d.
func (r *Resource) AddSpellings(d *Draft) *Draft {
	if r.Connection != nil {
		d.remotes = r.Connection.Remotes
		d.Want.Spellings = plan.Spellings(d.Want.App.Image, d.remotes)
	}
	return d
}

// withSameImageName returns the previous configuration for comparison with d. If both refer to the same image under different names, the result uses d's
// name, and both get the spellings of both names.
func (d *Draft) withSameImageName(before plan.DesiredState) *plan.DesiredState {
	if w := &d.Want; before.App.Image != w.App.Image && plan.SameImage(before.App.Image, w.App.Image, d.remotes) {
		// The previous name has to be added, because two names with the same digest may have different tags.
		w.Spellings = slices.Concat(w.Spellings, before.Spellings, []string{before.App.Image})
		before.App.Image, before.Spellings = w.App.Image, w.Spellings
	}
	return &before
}
