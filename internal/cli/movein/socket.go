package movein

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// socketID stands for the ID of socketResource while the files are checked.
const socketID = "default/home"

const socketResource = `# Services that mount Docker's socket can read the names, labels and addresses of all stacks, but change nothing.
# The server needs its HTTPS API for that: incus config set core.https_address=127.0.0.1:8443
# See ` + app.Manual + `guides/docker-socket.md
resource "homelabops_docker_socket" "home" {
  name = "home"
}
`

// connectDocker gives a service the socket, or says why that won't do.
func (r *resource) connectDocker(s compose.InspectedService, o *compose.Override) {
	switch misfit := compose.IncompatibilityOf(s.Image); {
	case misfit.Does != "" && (s.HasSocket || s.HasDockerHost):
		o.Skip = true
		r.refusef("service %s %s, which Docker's socket can't do on Incus. Instead, %s.", s.Name, misfit.Does, misfit.Instead)
	case s.HasSocket:
		r.input.DockerSocket = socketID
		r.notef("Service %s can list and describe containers through Docker's socket. It can't control them, or read their logs.", s.Name)
	case s.HasDockerHost:
		r.notef("Service %s has DOCKER_HOST. Through a socket proxy on Incus, it can only list and describe containers.", s.Name)
	}
}

// hasSocket reports whether a stack needs socketResource, now or after a correction.
func (c *configuration) hasSocket() bool {
	return slices.ContainsFunc(c.resources, func(r *resource) bool { return r.input.DockerSocket != "" })
}

// shareSecretLabels lets the socket list the labels with secrets, as Docker does, and says who can read them.
func (c *configuration) shareSecretLabels() {
	if !c.hasSocket() {
		return
	}
	for _, r := range c.resources {
		for _, s := range r.services() {
			l := s.Listing()
			if slices.Contains(l.Secret, listing.LabelFile) {
				r.todof("%s", l.WhyHidden("service "+s.Name))
			}

			labels := slices.DeleteFunc(slices.Clone(l.Secret), func(name string) bool { return name == listing.LabelFile })
			if len(labels) > 0 {
				r.input.SharesSecretLabels = true
				r.notef("Service %s has a secret in the label %s. With share_secret_labels, each service that mounts Docker's socket "+
					"can read it, as in Docker.", s.Name, strings.Join(labels, ", "))
			}
		}
	}
}
