package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/version"
)

// image is the image from which a run creates instances.
type image struct {
	fingerprint string
	version     string            // software version; empty if unknown
	container   bool              // a container image (OCI) instead of a system image
	source      incus.ImageSource // where to download the image; Protocol is empty for a local image
}

// findImage finds the image for new instances. If the server doesn't have it, the server downloads it.
func (r *run) findImage(ctx context.Context) error {
	ref, err := version.ParseImage(r.want.App.Image)
	if err != nil {
		return r.unchanged(ErrImage, "parse its image reference", err)
	}
	source, unknown := imageSource(ref, r.Remotes)
	use := func(found *incus.Image) error {
		r.image = image{fingerprint: found.Fingerprint, version: r.want.App.Version, container: found.Properties["type"] == "oci", source: source}
		if r.image.version == "" {
			r.image.version = found.Properties["version"]
		}
		if !r.image.container && len(r.want.App.Container.Config()) > 0 {
			f := r.unchanged(inventory.ErrRefused, "use its image", fmt.Errorf("command, user, working_dir and stop_signal require a container image, but %q is a system image", r.want.App.Image))
			f.Advice = "Remove these arguments, or use a container image such as \"docker:nginx:1.28\"."
			return f
		}
		problems, err := r.newInstanceProblems(ctx, r.image.container, plan.ImageRemote{})
		if err != nil {
			return r.unchanged(nil, "check the server", err)
		}
		if n := slices.IndexFunc(problems, func(p inventory.Problem) bool { return p.Notice == "" }); n >= 0 {
			return r.unchanged(inventory.ErrRefused, "start the rollout", problems[n].Err)
		}
		if !r.image.container {
			return nil
		}
		return errors.Join(r.findNICsWithoutIPv6(ctx), r.readLowLevel(ctx))
	}
	pinned := r.want.Expected.Fingerprint
	if pinned != "" {
		found, err := r.Incus.GetImage(ctx, pinned)
		if err == nil {
			return use(found)
		}
		if !errors.Is(err, incus.ErrNotFound) {
			return r.unchanged(ErrImage, "find its image", err)
		}
	}
	if unknown != nil {
		return r.unchanged(ErrImage, "find its image", unknown)
	}
	r.log(ctx, "get image "+r.want.App.Image, nil)
	fingerprint, err := r.Incus.EnsureImage(ctx, source, r.instanceType())
	if err != nil {
		return r.imageFailure(source, ref.Remote, err)
	}
	if pinned != "" && fingerprint != pinned {
		f := r.unchanged(ErrImage, "get its image", fmt.Errorf("the App uses image %.12s, which the server no longer has. The name %q now refers to a different image, %.12s", pinned, r.want.App.Image, fingerprint))
		f.Advice = fmt.Sprintf("To roll out the new image, set image to its fingerprint: %q.", fingerprint)
		return f
	}
	found, err := r.Incus.GetImage(ctx, fingerprint)
	if err != nil {
		return r.unchanged(ErrImage, "read its image", err)
	}
	if !slices.Contains(r.server.architectures, found.Architecture) {
		if source.Protocol != "" {
			r.deleteUnusedImages(ctx, map[string]bool{fingerprint: true})
		}
		err := fmt.Errorf("%w: it is for %s, not %s", incus.ErrArchitecture, found.Architecture, strings.Join(r.server.architectures, " or "))
		return r.imageFailure(source, ref.Remote, err)
	}
	if first := found.Properties["id"]; source.Protocol == "oci" && first != "" && first != source.Alias && identifiesByLayers(ctx, r.Incus) {
		r.warn("Image may be outdated", "Incus %s uses the image that it downloaded as %q for %q, because both have the same files. "+
			"If they differ in their command or variables, the instances get the old ones. In that case, upgrade Incus to %s and replace the instances.",
			r.server.version, first, source.Alias, recommendedIncus)
	}
	return use(found)
}

// identifiesByLayers reports whether the server may give the same fingerprint to container images that differ only in their configuration,
// as Incus 6.19 to 7.0.1, and 7.1 to 7.3, do.
func identifiesByLayers(ctx context.Context, server Incus) bool {
	info, err := server.GetServer(ctx)
	return err == nil && info.HasExtension("storage_volume_full") && !info.HasExtension(recommendedExtension) // the former came with 6.19
}

// downloaded reports whether the server got the image from a remote.
func (i image) downloaded() bool { return i.source.Protocol != "" }

// checkImage checks the image, and the instances that would be created from it, at plan time. It reports a missing local image, and suggests
// setting `version` if the image declares one. Remote images aren't downloaded until the apply, so for those it only warns about an OCI
// reference without a version tag.
func (r *run) checkImage(ctx context.Context) ([]inventory.Problem, error) {
	ref, err := version.ParseImage(r.want.App.Image)
	if err != nil || !r.plan.Has(plan.Create, plan.Replace) {
		return nil, err
	}
	var all []inventory.Problem
	var registry plan.ImageRemote
	container := r.Remotes[ref.Remote].Protocol == "oci"
	if container && r.want.Expected.Fingerprint == "" {
		registry = r.Remotes[ref.Remote]
	}
	if container && ref.Digest == "" && (ref.Tag == "" || ref.Tag == "latest") {
		all = append(all, inventory.Problem{Notice: "Image without a version", Err: fmt.Errorf("image %q has no version tag. "+
			"New releases are not deployed until you change `image`. Use a tag with a version instead", r.want.App.Image)})
	}
	if ref.Remote == "" {
		properties, err := localImageProperties(ctx, r.Incus, ref, r.want.App.Version == "" || r.server.runsContainerImages)
		switch {
		case errors.Is(err, incus.ErrNotFound):
			all = append(all, inventory.Problem{Missing: true, Err: fmt.Errorf("image %q does not exist on the server "+
				"(images from Docker Hub need the prefix \"docker:\")", r.want.App.Image)})
		case err != nil:
			return nil, err
		case r.want.App.Version == "" && properties["version"] != "":
			all = append(all, inventory.Problem{Notice: "Version found in the image", Err: fmt.Errorf("image %q contains version %s. Set the `version` "+
				"argument, so that plans show whether a change is a patch, minor or major release", r.want.App.Image, properties["version"])})
		}
		container = properties["type"] == "oci"
	}
	problems, err := r.newInstanceProblems(ctx, container, registry)
	return append(all, problems...), err
}

// localImageProperties returns an error if a local image doesn't exist. It reads the image's properties only if they are needed.
func localImageProperties(ctx context.Context, server Incus, ref version.Image, needed bool) (map[string]string, error) {
	fingerprint, err := server.EnsureImage(ctx, incus.ImageSource{Alias: ref.Alias, Fingerprint: ref.Fingerprint}, "")
	if err != nil || !needed {
		return nil, err
	}
	found, err := server.GetImage(ctx, fingerprint)
	if err != nil {
		return nil, err
	}
	return found.Properties, nil
}

// dockerHub is the address of Docker Hub, where "nginx" is short for "library/nginx".
const dockerHub = "https://docker.io"

func imageSource(ref version.Image, remotes map[string]plan.ImageRemote) (incus.ImageSource, error) {
	if ref.Remote == "" {
		return incus.ImageSource{Alias: ref.Alias, Fingerprint: ref.Fingerprint}, nil
	}
	remote, ok := remotes[ref.Remote]
	if !ok {
		return incus.ImageSource{}, fmt.Errorf("unknown image remote %q (known: %s): add it to image_remotes in the provider configuration", ref.Remote, inventory.Joined(slices.Collect(maps.Keys(remotes))))
	}
	source := incus.ImageSource{Server: remote.Server, Protocol: remote.Protocol, Certificate: remote.Certificate, Username: remote.Username, Password: remote.Password, Fingerprint: ref.Fingerprint}
	if ref.Digest != "" {
		ref.Tag = "" // the digest decides, and Incus before 6.17 fails if it gets both
	}
	if ref.Fingerprint == "" {
		source.Alias = strings.TrimPrefix(ref.String(), ref.Remote+":") // the name on the remote, with tag or digest
		if remote.Server == dockerHub && !strings.Contains(ref.Alias, "/") {
			source.Alias = "library/" + source.Alias // Docker Hub keeps official images under "library/"
		}
	}
	return source, nil
}
