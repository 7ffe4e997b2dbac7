package image

import (
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Error reports that an App cannot get or use its image. No instance has been changed when it is returned.
type Error struct {
	Op      string // the operation that failed, such as "get its image"
	Cause   error
	Advice  string // what the user should do; may be empty
	Refused bool   // the image exists, but the App can't use it
}

func (e *Error) Error() string { return fmt.Sprintf("could not %s: %s", e.Op, e.Cause) }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Cause }

// LimitAdvice tells the user what to do after hitting the rate limit of a registry.
const LimitAdvice = "The registry allows no more pulls for now. Wait and apply again; Docker Hub counts the last six hours. " +
	"Or log in for a higher limit: set `username` and `password` for the registry in `image_remotes` of the provider."

// downloadError wraps the error of a failed download, and adds advice for the user.
func (s *lookup) downloadError(err error) *Error {
	e := &Error{Op: "get its image", Cause: fmt.Errorf("image %q: %w", s.App.Image, err), Advice: s.downloadAdvice(err)}
	var apiErr *incus.Error
	if e.Advice != "" && errors.As(err, &apiErr) {
		e.Cause = fmt.Errorf("image %q: %s", s.App.Image, apiErr.Message) // omit the API request from the message
	}
	return e
}

// remoteHint returns a hint about a possibly misspelled remote, or "". A name such as "imges:debian" is taken to be an image on Docker Hub, because
// no remote is called "imges".
func (s *lookup) remoteHint() string {
	written, _ := version.ParseImage(s.App.Image)
	hasRepositoryPath := strings.Contains(s.App.Image, "/")
	if _, known := s.Remotes[written.Remote]; known || written.Remote == "" || hasRepositoryPath {
		return ""
	}
	return fmt.Sprintf(" %q is not a remote, so it names an image on Docker Hub. For another server, correct it or add it to `image_remotes`.", written.Remote)
}

// downloadAdvice tells the user how to fix a download error. It returns "" if there is no specific advice.
func (s *lookup) downloadAdvice(err error) string {
	server, remote := s.configuredSource.Server, s.parsedName.Remote // the address of the image server, and its name in `image_remotes`
	switch {
	case errors.Is(err, incus.ErrArchitecture):
		return "Use an image or tag for the architecture of the server."
	case !s.image.Downloaded(): // the image does not come from a remote, and the remaining advice is about remotes
		return ""
	case errors.Is(err, incus.ErrNotFound):
		return fmt.Sprintf("%s has no such image. Check the name and the tag in `image`.", server) + s.remoteHint()
	case errors.Is(err, incus.ErrImageLimit):
		return LimitAdvice
	case errors.Is(err, incus.ErrImageAccess) && s.remote.ServerLogsIn: // the provider sends no login, so the Incus server uses its own
		return fmt.Sprintf("%s denies access to the Incus server, which needs a login of its own on each node: %s. Or add send_login = true to %q in "+
			"`image_remotes`, but then everyone with access to the project can read the password.",
			server, app.ManualURL+"guides/images.md#log-in-on-the-server", remote)
	case errors.Is(err, incus.ErrImageBusy): // a temporary failure, which has already been retried
		return fmt.Sprintf("The download from %s has failed several times. Apply again later.", server)
	case errors.Is(err, incus.ErrImageAccess):
		advice := fmt.Sprintf("%s denies access. Check the name in `image`. If the image is private, "+
			"set a valid `username` and `password` for %q in `image_remotes` of the provider.", server, remote)
		if incus.LoginNeedsEncoding(s.configuredSource.Username, s.configuredSource.Password) && !s.server.HasExtension(incus.RecommendedExtension) {
			advice += fmt.Sprintf(" This login has characters such as @ / : # %% !, which work only since Incus %s.", s.server.Recommended())
		}
		return advice + s.remoteHint()
	case errors.Is(err, incus.ErrImagePlainHTTP):
		return fmt.Sprintf("The Incus server doesn't know that %s has no certificate. See %s", server, app.ManualURL+"guides/own-images.md#allow-plain-http")
	case errors.Is(err, incus.ErrImageServer):
		return fmt.Sprintf("The Incus server can't connect to %s. Check the network, DNS and proxy settings of the Incus server. "+
			"If %q is in `image_remotes`, check its address too.", server, remote)
	case errors.Is(err, incus.ErrForbidden): // Incus 7.0 returns this if the project shares the default project's images
		return fmt.Sprintf("This client is not allowed to add images to project %q. Ask an administrator for a project with features.images = true. "+
			"This setting can be enabled only while a project is empty.", s.Project)
	case errors.Is(err, incus.ErrImageHidden):
		return fmt.Sprintf("Another project already has this image, and this client can't access that project. In this case, Incus 7.0 often fails "+
			"to download the image. Apply again. If that fails too, ask an administrator to copy the image: "+
			"`incus image copy <fingerprint> local: --project <other project> --target-project %s`.", s.Project)
	}
	return ""
}
