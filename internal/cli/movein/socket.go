package movein

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file handles services that use Docker's API. On Incus, a homelabops_docker_socket resource emulates the read-only part of that API.

// socketID is a placeholder for the ID of socketResource, which is used while the Compose files are validated.
const socketID = "default/home"

const socketResource = `# Services that mount Docker's socket can read the names, labels and addresses of all stacks, but change nothing.
# The server needs its HTTPS API for that: incus config set core.https_address=127.0.0.1:8443
# See ` + app.ManualURL + `guides/docker-socket.md
resource "homelabops_docker_socket" "home" {
  name = "home"
}
`

// connectDocker gives a service the emulated socket if it mounts Docker's. It rejects the resource if the image is known to need more than read access.
func (r *resource) connectDocker(s compose.InspectedService, o *compose.Override) {
	switch incompatibility := compose.IncompatibilityOf(s.Image); {
	case incompatibility.Activity != "" && (s.HasSocket || s.HasDockerHost): // Activity says what the image needs beyond read access
		o.Skip = true
		r.refusef("service %s %s, which Docker's socket can't do on Incus. Instead, %s.", s.Name, incompatibility.Activity, incompatibility.Instead)
	case s.HasSocket:
		r.input.DockerSocket = socketID
		r.notef("Service %s can list and describe containers through Docker's socket. It can't control them, or read their logs.", s.Name)
	case s.HasDockerHost:
		r.notef("Service %s has DOCKER_HOST. Through a socket proxy on Incus, it can only list and describe containers.", s.Name)
	}
}

// hasSocket reports whether any stack needs socketResource, including stacks that are commented out until the user fixes them.
func (c *configuration) hasSocket() bool {
	return slices.ContainsFunc(c.resources, func(r *resource) bool { return r.input.DockerSocket != "" })
}

// shareSecretLabels sets share_secret_labels on each stack whose labels contain secrets, so that the socket lists those labels as Docker does. It
// adds a comment that says who can read them.
func (c *configuration) shareSecretLabels() {
	if !c.hasSocket() {
		return
	}
	for _, r := range c.resources {
		for _, s := range r.services() {
			// l is the service as the socket describes it. l.SecretLabels names its labels that contain secrets. The entry LabelFile stands for the labels
			// in Compose's label_file, which the provider doesn't read, and so can't share.
			l := s.Listing()
			if slices.Contains(l.SecretLabels, listing.LabelFile) {
				r.todof("%s", l.WhyHidden("service "+s.Name))
			}

			labels := slices.DeleteFunc(slices.Clone(l.SecretLabels), func(name string) bool { return name == listing.LabelFile })
			if len(labels) > 0 {
				r.input.SharesSecretLabels = true
				r.notef("Service %s has a secret in the label %s. With share_secret_labels, each service that mounts Docker's socket "+
					"can read it, as in Docker.", s.Name, strings.Join(labels, ", "))
			}
		}
	}
}
