package rollout

import (
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/version"
)

// imageFailure explains why Incus could not get an image. remote names the image server, and is empty for a local image.
func (r *run) imageFailure(source incus.ImageSource, remote string, err error) *Failure {
	f := r.unchanged(ErrImage, "get its image", fmt.Errorf("image %q: %w", r.want.App.Image, err))
	project := r.reader().Project()
	switch {
	case errors.Is(err, incus.ErrArchitecture):
		f.Advice = "Use an image or tag for the architecture of the server."
	case remote == "":
		return f
	case errors.Is(err, incus.ErrNotFound):
		f.Advice = fmt.Sprintf("%s has no such image. Check the name and the tag in `image`.", source.Server)
	case errors.Is(err, incus.ErrImageAccess):
		f.Advice = fmt.Sprintf("%s denies access. Check the name in `image`. If the image is private or the pull limit is reached, set a valid `username` and `password` for %q in `image_remotes` of the provider.", source.Server, remote)
		if needsEncoding(source.Username, source.Password) {
			f.Advice += fmt.Sprintf(" This login has characters such as @ / : # %% !, which work only since Incus %s.", recommendedIncus)
		}
	case errors.Is(err, incus.ErrImageServer):
		f.Advice = fmt.Sprintf("The Incus server can't connect to %s. Check the network, DNS and proxy settings of the Incus server. If %q is in `image_remotes`, check its address too.", source.Server, remote)
	case errors.Is(err, incus.ErrForbidden): // Incus 7.0 returns this if the project shares the default project's images
		f.Advice = fmt.Sprintf("This client is not allowed to add images to project %q. Ask an administrator for a project with features.images = true. This setting can be enabled only while a project is empty.", project)
	case errors.Is(err, incus.ErrImageHidden):
		f.Advice = fmt.Sprintf("Another project already has this image, and this client can't access that project. In this case, Incus 7.0 often fails to download the image. Apply again. If that fails too, ask an administrator to copy the image: "+
			"`incus image copy <fingerprint> local: --project <other project> --target-project %s`.", project)
	}
	var answered *incus.Error
	if f.Advice != "" && errors.As(err, &answered) {
		f.Cause = fmt.Errorf("image %q: %s", r.want.App.Image, answered.Message) // omit the API request from the message
	}
	return f
}

// containerImageProblems returns any problems that prevent the App from using its OCI image. It returns nil for other kinds of images.
func (r *run) containerImageProblems() []inventory.Problem {
	ref, err := version.ParseImage(r.want.App.Image)
	if err != nil || r.Remotes[ref.Remote].Protocol != "oci" || !r.plan.Has(plan.Create, plan.Replace) {
		return nil
	}
	var all []inventory.Problem
	if !r.server.runsContainerImages {
		all = append(all, inventory.Problem{Err: fmt.Errorf("image %q is a container image, which requires Incus 6.3 or later, and this server has %s: "+
			"upgrade Incus to %s, or use a system image such as \"images:debian/13/cloud\"", r.want.App.Image, r.server.version, recommendedIncus)})
	}
	if r.want.App.Floating != nil {
		all = append(all, inventory.Problem{Err: fmt.Errorf("%w: endpoint.vrrp requires keepalived, which container images such as %q don't run: use a system image with haproxy and keepalived", inventory.ErrRefused, r.want.App.Image)})
	}
	return all
}
